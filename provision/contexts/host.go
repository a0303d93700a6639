package contexts

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
)

// OfHost returns the context of the daemon whose configuration is at path, or the zero Context if there is no such
// file. It has the host's own certificate, with which the API shows only the status. It returns CodeUnauthorized if the
// user may not read the host's key, and otherwise fails like [config.Load].
func OfHost(path string) (Context, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return Context{}, nil
	}
	if err := checkReadable(path); err != nil {
		return Context{}, err
	}
	daemon, err := config.Load(path)
	if err != nil {
		return Context{}, err
	}

	host := Context{Addresses: apiAddresses(&daemon), CA: daemon.TLS.CA, Cert: daemon.TLS.Cert, Key: daemon.TLS.Key}
	return host, checkReadable(host.Key)
}

// checkReadable fails only for a lack of permission. Whoever reads the file reports other errors.
func checkReadable(path string) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return model.Errorf(model.CodeUnauthorized, "you have no context, and only root can use this host's certificate").
			WithHint("run sudo pgctl status, or log in with a token: pgctl context login HOST:7432")
	}
	if err == nil {
		_ = file.Close() // nothing was written
	}
	return nil
}

// apiAddresses returns that of the daemon and, in case it is down, those of the servers that it has last seen. It
// assumes that they use the same port.
func apiAddresses(daemon *config.Daemon) []string {
	var seeds config.Seeds
	for _, path := range daemon.SeedFiles() {
		if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &seeds) == nil {
			break
		}
	}

	all := []string{daemon.Listen.API}
	_, port, _ := net.SplitHostPort(daemon.Listen.API) // validated by Load
	for _, server := range seeds.Raft {
		ip, _, err := net.SplitHostPort(server)
		if address := net.JoinHostPort(ip, port); err == nil && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}
