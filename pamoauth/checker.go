package pamoauth

import (
	"context"
	"crypto/sha256"
	"maps"
	"reflect"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	maxTokenSize = 65530 // the longest password that PostgreSQL passes to PAM

	cacheTTL   = time.Minute // bounds how long a revoked token is accepted
	maxEntries = 10_000      // of the cache, and of the rate limiters

	maxRequests = 128 // to the provider at one time
	sourceRate  = 10  // uncached checks per second and client address
	sourceBurst = 50
)

// A Checker validates tokens. It remembers valid ones for up to a minute, and concurrent checks of one token share a
// request. It is safe for concurrent use.
type Checker struct {
	// Config returns the current configuration. A change empties the cache.
	Config func() Config
	// Secret returns a value of one of the installation's secrets.
	Secret func(ctx context.Context, name, key string) (string, error)

	now func() time.Time // replaces time.Now in tests

	mu       sync.Mutex
	provider *provider
	checks   map[[sha256.Size]byte]*check // running or successful, by the hash of the token
	limiters map[string]*rate.Limiter
	requests int
}

type check struct {
	done       chan struct{} // closed after the other fields have been set
	identity   Identity
	err        error
	validUntil time.Time // zero while the check is running
}

// Identify returns whose token this is. source is the client's address, for rate limiting. A call that asks the
// provider does not end early with ctx, because others may be waiting for the answer; it takes at most 5 seconds. It
// fails with model.CodeUnauthorized if the token is refused, and with model.CodeUnavailable if it could not be checked,
// as when a rate limit is reached. Failures are not cached.
func (c *Checker) Identify(ctx context.Context, source, token string) (Identity, error) {
	if !isBearerToken(token) {
		return Identity{}, refused("the password is not a bearer token")
	}
	wanted, err := c.configured(ctx)
	if err != nil {
		return Identity{}, err
	}

	now := time.Now()
	if c.now != nil {
		now = c.now()
	}
	key := sha256.Sum256([]byte(token))
	ch, ask, err := c.join(wanted, key, source, now)
	if err != nil {
		return Identity{}, err
	}

	if ask != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), providerTimeout)
		defer cancel()
		identity, err := ask.identify(ctx, token, now)
		c.finish(ch, key, identity, err, now)
		return identity, err
	}
	select {
	case <-ch.done:
		return ch.identity, ch.err
	case <-ctx.Done():
		return Identity{}, unavailable("the check of the token was canceled")
	}
}

// configured returns a provider, without a client, for the current settings and secret.
func (c *Checker) configured(ctx context.Context) (p *provider, err error) {
	p = &provider{Config: c.Config()}
	if p.Issuer == "" || p.IntrospectionSecret == "" {
		return p, nil
	}
	p.clientID, err = c.Secret(ctx, p.IntrospectionSecret, ClientIDKey)
	if err == nil {
		p.clientSecret, err = c.Secret(ctx, p.IntrospectionSecret, ClientSecretKey)
	}
	if err != nil {
		return nil, unavailable("%s: %w", introspectionKey.Name, err)
	}
	return p, nil
}

// join returns the running or cached check of a token. If it starts a new one, the caller must ask the returned
// provider and then call finish.
func (c *Checker) join(wanted *provider, key [sha256.Size]byte, source string, now time.Time) (
	*check, *provider, error,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.useLocked(wanted)

	if ch := c.checks[key]; ch != nil && (ch.validUntil.IsZero() || now.Before(ch.validUntil)) {
		return ch, nil, nil
	}
	if err := c.admitLocked(source, now); err != nil {
		return nil, nil, err
	}

	if len(c.checks) >= maxEntries {
		maps.DeleteFunc(c.checks, func(_ [sha256.Size]byte, ch *check) bool { return !ch.validUntil.IsZero() })
	}
	c.checks[key] = &check{done: make(chan struct{})}
	return c.checks[key], c.provider, nil
}

// useLocked switches to wanted, unless the current provider has the same configuration.
func (c *Checker) useLocked(wanted *provider) {
	p := c.provider
	if p != nil && reflect.DeepEqual(p.Config, wanted.Config) &&
		p.clientID == wanted.clientID && p.clientSecret == wanted.clientSecret {
		return
	}

	wanted.http = newHTTPClient(wanted.CA)
	c.provider = wanted
	c.checks = map[[sha256.Size]byte]*check{}
}

// admitLocked counts a request to the provider if the limits allow it. The caller must decrement c.requests later.
func (c *Checker) admitLocked(source string, now time.Time) error {
	if c.limiters == nil || len(c.limiters) >= maxEntries {
		c.limiters = map[string]*rate.Limiter{}
	}
	if c.limiters[source] == nil {
		c.limiters[source] = rate.NewLimiter(sourceRate, sourceBurst)
	}

	if !c.limiters[source].AllowN(now, 1) {
		return unavailable("too many requests to the identity provider for this address")
	}
	if c.requests >= maxRequests {
		return unavailable("%d requests are already waiting for the identity provider", c.requests)
	}
	c.requests++
	return nil
}

func (c *Checker) finish(ch *check, key [sha256.Size]byte, identity Identity, err error, started time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests--

	ch.identity = identity
	ch.err = err
	if err == nil {
		ch.validUntil = started.Add(min(cacheTTL, identity.Expires.Sub(started)))
	} else if c.checks[key] == ch {
		delete(c.checks, key)
	}
	close(ch.done)
}
