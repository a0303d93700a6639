package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// prober opens one connection after another with verify-full, and remembers the failures and the last certificate.
type prober struct {
	mu       sync.Mutex
	attempts int
	failures []error
	served   *x509.Certificate
}

func startProber(t *testing.T, dsn string) (p *prober, stop func()) {
	u, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	query := u.Query()
	query.Set("sslmode", "verify-full")
	query.Set("sslrootcert", filepath.Join(testbed.dir, "ca.pem"))
	query.Set("connect_timeout", "60")
	u.RawQuery = query.Encode()
	p = &prober{}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			conn, err := pgx.Connect(t.Context(), u.String())
			if err == nil {
				err = conn.Ping(t.Context())
			}
			p.mu.Lock()
			p.attempts++
			if err != nil {
				p.failures = append(p.failures, err)
			} else {
				p.served = conn.PgConn().Conn().(*tls.Conn).ConnectionState().PeerCertificates[0]
				_ = conn.Close(t.Context())
			}
			p.mu.Unlock()
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return p, stop
}

func (p *prober) issuer() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.served == nil {
		return ""
	}
	return p.served.Issuer.String()
}

// All keys are replaced under a writer, while new connections reach PostgreSQL and its pooler. A server that is down
// meanwhile catches up, and a failover then works with the new keys.
func TestKeyRotation(t *testing.T) {
	mainPath(t, "access")

	const name = "rotating"
	apply(t, manifest(name, 3, "enableConnectionPooler: true", "connectionPooler: {numberOfInstances: 3}"))
	waitHealthy(t, name, 2)
	mustRun(t, "secret", "set", "kept", "--team", "acme", "key=value")
	direct := dsn(t, name)
	w := startWriter(t, name)
	_, primaryHost := primaryOf(t, name)
	password := strings.TrimSpace(mustRun(t, "role", "password", name, "app"))
	viaPooler := fmt.Sprintf("postgresql://app:%s@%s:%d/app", url.QueryEscape(password), addressOf(primaryHost),
		getJSON[api.ClusterDetail](t, "show", name).Cluster.Status.PoolerPort)
	waitForResult(t, viaPooler, "1", "1")
	postgres, stopPostgres := startProber(t, direct)
	pooler, stopPooler := startProber(t, viaPooler)
	epoch := getJSON[api.StatusResponse](t, "status", name).Epoch

	rotateAllKeys(t, postgres, pooler)
	servers := slices.DeleteFunc([]string{"dev-1", "dev-2", "dev-3"}, func(h string) bool { return h == primaryHost })
	absent := servers[slices.IndexFunc(servers, func(h string) bool { return h != raftLeader(t) })]
	killDaemon(t, absent)
	rotateAllKeys(t, postgres, pooler)
	mustRun(t, "dev", "start", absent)
	eventually(t, absent+" has the new keys", func() (bool, string) {
		keys := getJSON[[]api.Key](t, "access", "key", "list")
		return !slices.ContainsFunc(keys, func(k api.Key) bool { return k.Pending != "" || k.Behind != nil }), toJSON(keys)
	})
	waitHealthy(t, name, 2)
	stopPostgres()
	stopPooler()
	for _, p := range []*prober{postgres, pooler} {
		if t.Logf("%d new connections", p.attempts); len(p.failures) > 0 {
			t.Errorf("%d of them failed, the first with: %v", len(p.failures), p.failures[0])
		}
		if validity := p.served.NotAfter.Sub(p.served.NotBefore); validity > 32*24*time.Hour {
			t.Errorf("the certificate lasts %s", validity)
		}
	}
	if now := getJSON[api.StatusResponse](t, "status", name).Epoch; now != epoch {
		t.Errorf("the epoch went from %d to %d", epoch, now)
	}

	killHost(t, primaryHost)
	waitForWrites(t, w)
	for _, server := range servers {
		address := addressOf(server) + ":7432"
		wantOutput(t, mustRun(t, "secret", "get", "kept", "key", "--team", "acme", "--address", address), "value")
	}
	mustRun(t, "dev", "start", primaryHost)
	waitHealthy(t, name, 2)
	checkNoDataLoss(t, w)
	mustChange(t, "secret", "delete", "kept", "--team", "acme")
	purgeCluster(t, name)
}

func rotateAllKeys(t *testing.T, probers ...*prober) {
	t.Helper()
	before := getJSON[[]api.Key](t, "access", "key", "list")
	eventually(t, "the first connections", func() (bool, string) { return probers[0].issuer() != "", "none" })
	issuer := probers[0].issuer()
	for i, key := range before {
		mustRun(t, "access", "key", "rotate", string(key.Name))
		if after := getJSON[[]api.Key](t, "access", "key", "list")[i]; after.ID == key.ID {
			t.Errorf("the key %s is still %s", key.Name, key.ID)
		}
	}
	for _, p := range probers {
		eventually(t, "a certificate of the new CA", func() (bool, string) { return p.issuer() != issuer, p.issuer() })
	}
}
