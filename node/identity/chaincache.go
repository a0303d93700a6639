package identity

import (
	"crypto/x509"
	"sync"
	"time"
)

// chainCacheLife bounds the size of a chainCache, and how late it notices that an intermediate CA has expired.
const chainCacheLife = 10 * time.Minute

// chainCache remembers which of the host's own certificate chains have been verified. Every reconciliation of an
// instance asks for its chain, and checking the signatures takes about a millisecond. The zero value is empty.
type chainCache struct {
	mu        sync.Mutex
	leaves    map[string]*x509.Certificate // by PEM chain
	emptiedAt time.Time
}

// leafOf returns the first certificate of chain, or nil if it has not been added lately or is not valid now.
func (c *chainCache) leafOf(chain []byte, now time.Time) *x509.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.emptiedAt) > chainCacheLife {
		c.leaves = nil
		c.emptiedAt = now
	}

	leaf := c.leaves[string(chain)]
	if leaf == nil || now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return nil
	}
	return leaf
}

func (c *chainCache) add(chain []byte, leaf *x509.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaves == nil {
		c.leaves = map[string]*x509.Certificate{}
	}
	c.leaves[string(chain)] = leaf
}
