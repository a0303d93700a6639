package dev

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// checkPorts verifies that the ports of all stopped hosts are free.
func (p *Playground) checkPorts() error {
	for _, h := range p.Hosts() {
		if _, running := h.Daemon(); running {
			continue
		}
		for _, port := range []int{apiPort, raftPort, gossipPort, discoveryPort, firstPostgresPort} {
			if postmasters, err := h.Postmasters(); port == firstPostgresPort && (err != nil || len(postmasters) > 0) {
				continue // PostgreSQL outlives its daemon
			}
			listener, err := net.Listen("tcp", h.listen(port))
			if err != nil {
				return portInUseError("tcp", h.listen(port), port, err)
			}
			_ = listener.Close()
		}
		for _, port := range []int{gossipPort, heartbeatPort} {
			socket, err := net.ListenPacket("udp", h.listen(port))
			if err != nil {
				return portInUseError("udp", h.listen(port), port, err)
			}
			_ = socket.Close()
		}
	}
	return nil
}

func portInUseError(network, address string, port int, err error) error {
	holder := portHolder(network, port)
	if holder == "" {
		return model.Errorf(model.CodeConflict, "cannot listen on %s (%s): %v", address, network, err).
			WithHint("if another playground is running, stop it with `pgctl dev down`")
	}
	return model.Errorf(model.CodeConflict, "%s (%s) is in use by %s", address, network, holder).
		WithHint("stop that process; for another playground, run `pgctl dev down`")
}

// portHolder names the process that listens on a port of any address ("process 123 (nginx)"); empty
// when it cannot be found, as for other users' processes.
func portHolder(network string, port int) string {
	sockets := map[string]bool{}
	for _, table := range []string{"/proc/net/" + network, "/proc/net/" + network + "6"} {
		socketsOn(table, network, port, sockets)
	}
	links, err := filepath.Glob("/proc/[1-9]*/fd/*")
	if err != nil || len(sockets) == 0 {
		return ""
	}
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil && sockets[target] {
			proc := filepath.Dir(filepath.Dir(link))
			name, _ := os.ReadFile(proc + "/comm") // empty if it ended
			return fmt.Sprintf("process %s (%s)", filepath.Base(proc), strings.TrimSpace(string(name)))
		}
	}
	return ""
}

// socketsOn adds the sockets of a kernel table that are bound to the port, as /proc/PID/fd shows them.
func socketsOn(table, network string, port int, into map[string]bool) {
	const listening = "0A"
	file, err := os.Open(table)
	if err != nil {
		return // no IPv6
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		// sl, local address (hexadecimal IP:port), remote address, state, …, inode as tenth
		f := strings.Fields(lines.Text())
		if len(f) < 10 {
			continue
		}
		_, local, found := strings.Cut(f[1], ":")
		n, err := strconv.ParseUint(local, 16, 16)
		if found && err == nil && int(n) == port && (network == "udp" || f[3] == listening) {
			into["socket:["+f[9]+"]"] = true
		}
	}
}
