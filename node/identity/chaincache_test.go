package identity

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestChainCacheForgets(t *testing.T) {
	start := time.Now()
	for name, test := range map[string]struct {
		chain        string
		valid, later time.Duration
		known        bool
	}{
		"the same chain":      {"a", time.Hour, time.Minute, true},
		"another chain":       {"b", time.Hour, time.Minute, false},
		"an expired leaf":     {"a", time.Second, time.Minute, false},
		"a clock set back":    {"a", time.Hour, -time.Minute, false},
		"an old verification": {"a", time.Hour, chainCacheLife + time.Second, false},
	} {
		var c chainCache
		c.leafOf([]byte("a"), start)
		c.add([]byte("a"), &x509.Certificate{NotBefore: start, NotAfter: start.Add(test.valid)})

		if known := c.leafOf([]byte(test.chain), start.Add(test.later)) != nil; known != test.known {
			t.Errorf("%s: known is %t", name, known)
		}
	}
}
