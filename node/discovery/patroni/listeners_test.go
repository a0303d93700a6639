package patroni

import (
	"errors"
	"syscall"
	"testing"
	"time"
)

func TestListenTakesOverAnAddressThatTheHostLacks(t *testing.T) {
	former, err := listen(t.Context(), "192.0.2.1:0", 0)
	if err != nil {
		t.Fatal(err)
	}
	address := former.Addr().String()
	if _, err := listen(t.Context(), address, 0); !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatalf("while the port is taken: %v", err)
	}

	time.AfterFunc(2*takeOverInterval, func() { _ = former.Close() })
	next, err := listen(t.Context(), address, takeOverTimeout)
	if err != nil {
		t.Fatal(err)
	}
	_ = next.Close()
}
