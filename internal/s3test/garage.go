package s3test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// StartGarage is like Start for Garage, which has its own form of credentials.
func StartGarage(t testing.TB) (endpoint, accessID, accessKey string) {
	t.Helper()
	binary := findBinary(t, "garage", "garage")
	dir := t.TempDir()
	ports := freePorts(t, 2)

	accessID = "GK" + strings.Repeat("1", 24)
	accessKey = strings.Repeat("2", 64)
	config := fmt.Sprintf(`metadata_dir = "meta"
		data_dir = "data"
		replication_factor = 1
		rpc_bind_addr = "127.0.0.1:%d"
		rpc_public_addr = "127.0.0.1:%[1]d"
		rpc_secret = %q
		s3_api = {s3_region = "garage", api_bind_addr = "127.0.0.1:%d"}`, ports[0], accessKey, ports[1])
	if err := os.WriteFile(filepath.Join(dir, "garage.toml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	garage := func(args string) *exec.Cmd {
		cmd := exec.Command(binary, strings.Fields("-c garage.toml "+args)...)
		cmd.Dir = dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		return cmd
	}
	server := garage("server")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait() // it is expected to fail
	})
	for tries := 0; garage("status").Run() != nil && tries < 600; tries++ {
		_ = clock.Sleep(t.Context(), 100*time.Millisecond) // the next command reports a failure
	}

	node, _ := garage("node id -q").Output()
	node, _, _ = bytes.Cut(node, []byte("@"))
	for _, args := range []string{
		"layout assign -z a -c 1G " + string(node),
		"layout apply --version 1",
		"bucket create " + Bucket,
		"key import --yes " + accessID + " " + accessKey,
		"bucket allow --read --write " + Bucket + " --key " + accessID,
	} {
		if out, err := garage(args).CombinedOutput(); err != nil {
			t.Fatalf("garage %s: %v\n%s", args, err, out)
		}
	}
	return fmt.Sprint("http://127.0.0.1:", ports[1]), accessID, accessKey
}
