package gate

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestDenyBind(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to create a cgroup")
	}
	mount, err := exec.Command("findmnt", "-nfo", "TARGET", "-t", "cgroup2").Output()
	if err != nil {
		t.Skipf("cgroup v2 is not mounted: %v", err)
	}
	cgroup, err := os.MkdirTemp(strings.TrimSpace(string(mount)), "pgctl-test-")
	if err != nil {
		t.Skipf("cgroups are not writable: %v", err)
	}
	defer os.Remove(cgroup)
	owners := map[int]model.OSUser{5432: model.FirstOSUser, 8008: 0}
	for port := 5500; port < 6400; port++ { // more than any host has
		owners[port] = model.FirstOSUser + model.OSUser(port)
	}
	err = errors.Join(denyBind(cgroup, []PortRange{{1, 65535}}, nil),
		denyBind(cgroup, []PortRange{{5432, 6431}, {7432, 7432}, {7434, 7434}}, owners))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.Open(cgroup)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	const (
		first, last = uint32(model.FirstOSUser), uint32(model.FirstOSUser) + model.OSUsers - 1
		tcp, udp    = "AF_INET, SOCK_STREAM", "AF_INET, SOCK_DGRAM"
	)
	for _, c := range []struct {
		user   uint32
		socket string
		port   int
		denied bool
	}{
		{first, tcp, 7432, true},
		{last, udp, 7434, true},
		{first, "AF_INET6, SOCK_STREAM", 7434, true},
		{first, tcp, 5432, false},
		{last, tcp, 5432, true},
		{first, tcp, 5433, true},
		{first, tcp, 8008, true},
		{first, tcp, 7433, false},
		{first - 1, tcp, 7432, false},
		{last + 1, tcp, 7432, false},
		{0, udp, 7434, false},
	} {
		address := fmt.Sprintf("pack_sockaddr_in(%d, INADDR_ANY)", c.port)
		if strings.Contains(c.socket, "INET6") {
			address = fmt.Sprintf("pack_sockaddr_in6(%d, Socket::IN6ADDR_ANY)", c.port)
		}
		cmd := exec.Command("perl", "-MSocket", "-e", "socket(S, "+c.socket+", 0) and bind(S, "+address+") or print $!")
		cmd.Dir = "/"
		cmd.Env = []string{}
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: c.user}, Cloneflags: syscall.CLONE_NEWNET,
			UseCgroupFD: true, CgroupFD: int(dir.Fd()),
		}
		out, err := cmd.CombinedOutput()
		if want := map[bool]string{true: "Operation not permitted"}[c.denied]; err != nil || string(out) != want {
			t.Errorf("%+v: %q, %v", c, out, err)
		}
	}
}
