package identity

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// customCertMargin is how long before its expiry a cluster's own certificate is replaced by pgctl's. Members verify
	// each other, so an expired one would prevent replication and failover. The margin allows for clock skew.
	customCertMargin   = 5 * time.Minute
	customCertNotice   = 14 * 24 * time.Hour
	customCertRecheck  = 10 * time.Minute // for certificates that become valid or approach their expiry
	customCertMaxRetry = 5 * time.Second
	// rolloverDelay is the time between the steps of a change of CA. Instances and poolers reload within two seconds.
	rolloverDelay = 5 * time.Second
)

// customState is the content of the file at customPath. The zero value stands for pgctl's own certificate.
type customState struct {
	secrets.Certificate        // that is served
	AlsoTrusted         []byte `json:"alsoTrusted,omitempty"` // the next or the previous root during a change of CA
}

// next returns the following step towards serving want. waited tells whether rolloverDelay has passed since the last.
//
// Members reload at different moments, and must accept each other throughout. So each first trusts the new root, then
// serves the new certificate, and then stops trusting the old root. pgctl's own root is always trusted.
func (s customState) next(want secrets.Certificate, waited bool) customState {
	switch {
	case bytes.Equal(s.Root, want.Root) && waited:
		return customState{want, nil}
	case bytes.Equal(s.Root, want.Root):
		return customState{want, s.AlsoTrusted}
	case want.Root == nil, bytes.Equal(s.AlsoTrusted, want.Root) && waited:
		return customState{want, s.Root}
	}
	s.AlsoTrusted, s.ClientCA = want.Root, want.ClientCA
	return s
}

// customPath returns the file that holds the certificate of spec.tls, so that PostgreSQL can start without a server.
func (t *InstanceTLS) customPath(i model.Incarnation) string {
	return filepath.Join(t.dir(), string(i)+".json")
}

func (t *InstanceTLS) custom(i model.Incarnation) (c customState, ok bool) {
	text, err := os.ReadFile(t.customPath(i))
	ok = err == nil && json.Unmarshal(text, &c) == nil
	return c, ok
}

// Credentials returns the PEM-encoded certificate chain and key for an incarnation of a local instance, and the CAs by
// which it verifies other members. The certificate is that of spec.tls, unless there is none or it has expired.
func (t *InstanceTLS) Credentials(i model.Incarnation) (cert, key, ca []byte, err error) {
	cert, key, ca, err = t.issued(i)
	custom, ok := t.custom(i)
	if err != nil || !ok {
		return cert, key, ca, err
	}
	if time.Until(custom.NotAfter) > customCertMargin {
		cert, key = custom.Chain, custom.Key
	}
	return cert, key, bytes.Join([][]byte{ca, custom.Root, custom.AlsoTrusted}, []byte("\n")), nil
}

// ClientCA returns the PEM-encoded CAs by which an instance verifies the certificates of clients.
func (t *InstanceTLS) ClientCA(i model.Incarnation) []byte {
	if custom, ok := t.custom(i); ok && custom.ClientCA != nil {
		return custom.ClientCA
	}
	root, _ := os.ReadFile(t.Host.Config.TLS.CA) // Credentials reports the error
	return root
}

// customSource is what an instance's own certificate depends on.
type customSource struct {
	team    string
	spec    model.TLS
	secrets uint64 // index of the last change to any secret
	isNew   bool   // the cluster has no data yet, so no member can depend on an earlier certificate
}

// RunCustom keeps the certificates of spec.tls up to date until ctx is canceled. The local state must have caught up.
func (t *InstanceTLS) RunCustom(ctx context.Context) {
	var done map[model.Instance]customSource // as of the last complete update
	var doneAt time.Duration
	for retry := instanceCertMinRetry; clock.Sleep(ctx, retry) == nil; {
		state, wanted := t.Store.State(), map[model.Instance]customSource{}
		for i := range state.InstancesOf(t.Host.Config.Name) {
			if c, _ := state.Cluster(i.Cluster); c.Spec.TLS.SecretName != "" {
				l, _ := state.Leadership(i.Cluster)
				wanted[i] = customSource{c.Team, c.Spec.TLS, state.Changed(raftstore.SecretsTopic), l.SystemID == ""}
			}
		}
		if done == nil || !maps.Equal(wanted, done) || clock.SinceBoot()-doneAt >= customCertRecheck {
			if err := t.updateCustom(ctx, wanted); err != nil {
				if retry > time.Second && retry < customCertMaxRetry {
					t.Host.Log.Warn("failed to fetch the certificate of spec.tls; will retry", "error", err)
				}
				done, retry = nil, min(2*retry, customCertMaxRetry)
				continue
			}
			done, doneAt = wanted, clock.SinceBoot()
		}
		if retry = instanceCertMinRetry; len(t.rollovers) > 0 {
			done, retry = nil, time.Second
			continue
		}
		waitCtx, cancel := context.WithTimeout(ctx, customCertRecheck)
		_, _ = t.Store.Wait(waitCtx, state.Index(), raftstore.HostTopic(t.Host.Config.Name), raftstore.SecretsTopic)
		cancel()
	}
}

// updateCustom saves the wanted certificates and removes all others.
func (t *InstanceTLS) updateCustom(ctx context.Context, wanted map[model.Instance]customSource) error {
	if err := os.MkdirAll(t.dir(), 0o700); err != nil {
		return err
	}
	unused, failed := filepath.Glob(t.customPath("*"))
	for i, source := range wanted {
		unused = slices.DeleteFunc(unused, func(path string) bool { return path == t.customPath(i.Incarnation) })
		failed = errors.Join(failed, t.ensureCustom(ctx, i, source))
	}
	for _, path := range unused {
		i := model.Incarnation(strings.TrimSuffix(filepath.Base(path), ".json"))
		failed = errors.Join(failed, t.advance(i, secrets.Certificate{}, false))
	}
	return failed
}

// advance takes the next step, if it is due, towards serving want. It skips all steps if atOnce is set.
func (t *InstanceTLS) advance(i model.Incarnation, want secrets.Certificate, atOnce bool) error {
	if t.rollovers == nil {
		t.rollovers = map[model.Incarnation]time.Duration{}
	}
	current, _ := t.custom(i)
	stepAt, begun := t.rollovers[i]
	next := current.next(want, begun && clock.SinceBoot()-stepAt >= rolloverDelay)
	if atOnce {
		next = customState{want, nil}
	}
	if next.AlsoTrusted == nil {
		delete(t.rollovers, i)
	} else if !begun || !bytes.Equal(next.AlsoTrusted, current.AlsoTrusted) {
		t.rollovers[i] = clock.SinceBoot()
	}
	if next.Root == nil && next.AlsoTrusted == nil {
		return os.RemoveAll(t.customPath(i))
	}
	if reflect.DeepEqual(next, current) {
		return nil
	}
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return durable.WriteFile(t.customPath(i), text)
}

// ensureCustom saves the certificate of the cluster's spec.tls. If it is unusable, the instance keeps the one it has.
func (t *InstanceTLS) ensureCustom(ctx context.Context, i model.Instance, source customSource) error {
	cluster := &model.Cluster{Team: source.team, Spec: model.ClusterSpec{TLS: source.spec}}
	ctx, cancel := context.WithTimeout(ctx, postgresCertTimeout)
	defer cancel()
	read := func(ref secrets.Ref) (secrets.Data, error) { return t.Secrets.Read(ctx, ref) }
	next, err := secrets.LoadCertificate(read, cluster, time.Now())
	if code := model.CodeOf(err); code == model.CodeUnavailable || code == model.CodeUnauthorized || ctx.Err() != nil {
		return err
	} else if err != nil {
		t.warnOnce(i, fmt.Sprintf("cannot use secret %s: %v; %s serves its previous certificate until that expires, "+
			"and otherwise one from pgctl's CA", cluster.Spec.TLS.SecretName, err, i.Name))
		delete(t.rollovers, i.Incarnation)
		return nil
	}
	if time.Until(next.NotAfter) < customCertNotice {
		t.warnOnce(i, fmt.Sprintf("the certificate in secret %s expires on %s; %s will then serve one from pgctl's CA",
			cluster.Spec.TLS.SecretName, next.NotAfter.Format(time.DateTime), i.Name))
	}
	return t.advance(i.Incarnation, next, source.isNew)
}

func (t *InstanceTLS) warnOnce(i model.Instance, message string) {
	// Messages about an expired certificate include the current time.
	key, _, _ := strings.Cut(message, "current time")
	if t.warned == nil {
		t.warned = map[string]string{}
	}
	if t.warned[i.Name] != key {
		t.warned[i.Name] = key
		t.RecordEvent(model.Event{
			Severity: model.SeverityWarning, Cluster: i.Cluster, Instance: i.Name, Host: i.Host,
			Kind: "certificate.custom", Message: message,
		})
	}
}
