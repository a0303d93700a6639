package backend_test

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/peer"
)

func TestAgentDoesNotAskSilentServersForEachCluster(t *testing.T) {
	var dials atomic.Int64
	countDial := func(string) *tls.Config {
		dials.Add(1)
		return nil
	}
	live := &backend.Live{Store: apitest.New(t).Store, Peers: peer.NewClient(countDial, nil)}

	const clusters = 30
	for n := range clusters {
		live.Instances(fmt.Sprint("shop", n))
	}
	if n := dials.Load(); n == 0 || n >= clusters {
		t.Errorf("%d connection attempts for %d clusters", n, clusters)
	}
}
