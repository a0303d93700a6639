// Package testport reserves TCP ports for the servers that tests start.
package testport

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// Ports come from below the kernel's ephemeral range, which starts at 32768 by default. An outgoing connection could
// otherwise take a port while its server is not running.
const (
	first = 10000
	count = 5000
)

// Reserve returns a port that is free on 127.0.0.1. No other caller gets it until t ends, in this process or another.
func Reserve(t testing.TB) int {
	t.Helper()
	for range count {
		port := first + rand.IntN(count)
		lock, err := net.Listen("unix", "@pgctl-test-port-"+strconv.Itoa(port))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })

		if probe, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil && probe.Close() == nil {
			return port
		}
	}
	t.Fatal("no free port")
	return 0
}
