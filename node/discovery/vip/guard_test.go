package vip_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/vipguard"
)

// rivalEnv makes TestNetwork a host without a daemon. It has the subnet, an address, and the index of its claim.
const rivalEnv = "PGCTL_VIP_TEST_RIVAL"

func noticeKeys() vipguard.Keys { return vipguard.DeriveKeys([][]byte{[]byte("gossip key")}, nil) }

// runRival adds the address, listens behind it, and guards it until the process is killed.
func runRival(t *testing.T) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	var subnet, address string
	var claim vipguard.Claim
	_, err := fmt.Sscan(os.Getenv(rivalEnv), &subnet, &address, &claim.Index)
	must(err)
	listener, err := net.ListenTCP("tcp", nil)
	must(err)
	defer listener.Close()
	claim.Address = netip.MustParseAddr(address)
	claim.Port = listener.Addr().(*net.TCPAddr).Port

	present, err := netif.Addresses()
	must(err)
	link, err := netif.InterfaceIn(present, subnet)
	must(err)
	must(netif.AddAddress(link.Index, claim.Address))
	file := filepath.Join(t.TempDir(), "claims")
	must(vipguard.WriteOrders(file, nil, vipguard.Orders{Keys: noticeKeys(), Claims: []vipguard.Claim{claim}}))
	must(vipguard.Run(t.Context(), file, slog.Default()))
}

func (n *network) startRival(address string, index uint64) (stop func()) {
	c := exec.Command("nsenter", "-t", n.rival, "-n", os.Args[0], "-test.run=^TestNetwork$")
	c.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %d", rivalEnv, n.subnet, address, index), "TMPDIR="+n.TempDir())
	c.Stdout = os.Stdout
	c.Stderr = os.Stderr
	if err := c.Start(); err != nil {
		n.Fatal(err)
	}

	stop = sync.OnceFunc(func() {
		_ = c.Process.Kill()
		_ = c.Wait() // it ends by the signal
	})
	n.Cleanup(stop)
	return stop
}

func (n *network) startGuard() {
	ctx, cancel := context.WithCancel(n.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := vipguard.Run(ctx, n.ordersFile, slog.Default()); err != nil {
			n.Error(err)
		}
	})
	n.Cleanup(running.Wait)
	n.Cleanup(cancel)
}

// listenAs opens the port of a cluster.
func (n *network) listenAs(cluster string) {
	c, _ := n.store.State().Cluster(cluster)
	listener, err := net.Listen("tcp", fmt.Sprint(":", c.Status.Port))
	if err != nil {
		n.Fatal(err)
	}
	n.Cleanup(func() { _ = listener.Close() })
}

func (n *network) checkGuard() {
	address := n.address(11)
	held := func() bool { return n.has(address) }
	n.listenAs("shop")
	holder, stopHolder := n.startHolder()
	n.setPrimary("shop", model.Promoting, "here0000")
	n.setPrimary("late", model.Promoting, "here0000")
	n.await("both addresses are added", func() bool { return held() && n.has(n.address(12)) })
	client := n.startQuery(address)

	n.startGuard()
	n.await("the address of a dead primary is removed", func() bool { return !n.has(n.address(12)) })
	n.listenAs("late")
	n.await("it returns with the primary", func() bool { return n.has(n.address(12)) })
	if conflict := conflictOf(holder); conflict != "" {
		n.Errorf("without a rival, the conflict is %q", conflict)
	}

	stopHolder()
	n.misdirect(address)
	stopRival := n.startRival(address, 1)
	n.await("the client is corrected, and a former holder yields", func() bool {
		return n.leadsHere(address) && !strings.Contains(n.ipIn(n.rival, "address show eth0"), address+"/")
	})
	stopRival()
	select {
	case out := <-client:
		n.Fatalf("a connection to the serving primary has ended: %s", out)
	default:
	}

	n.startRival(address, 1<<40)
	n.await("a deposed primary yields", func() bool { return !held() })
	if out := <-client; !strings.Contains(out, "reset by peer") {
		n.Errorf("the waiting client got %q, want a reset", out)
	}

	// The store disagrees with the rival's index, as after a restore. It has the last word.
	holder, _ = n.startHolder()
	n.await("the address stays in spite of the rival", func() bool { return held() && conflictOf(holder) != "" })
	for range 20 { // each announcement draws a notice from the rival
		time.Sleep(100 * time.Millisecond)
		if !held() {
			n.Fatal("a confirmed claim has yielded")
		}
	}
}
