package kube

import (
	"context"
	"log/slog"
	"math"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/pgctl/pgctl/internal/clock"
)

// lease elects one replica with a Lease object. A Lease has expired once it has not changed for its duration on the
// observer's monotonic clock, so clocks need not agree.
//
// The election only saves work. Two leaders do no harm, because their writes are conditional.
type lease struct {
	client   dynamic.ResourceInterface
	identity string
	duration time.Duration
	log      *slog.Logger

	seenVersion string // resourceVersion of the last observation
	seenAt      time.Time
}

// run calls lead whenever this replica gets the Lease, and cancels the call before another can get it.
func (l *lease) run(ctx context.Context, lead func(context.Context)) {
	period := l.duration / 5
	var stop func()
	var renewed time.Time
	for ctx.Err() == nil {
		began := time.Now()
		held, err := l.acquire(ctx, period)
		if err != nil && ctx.Err() == nil {
			l.log.Warn("failed to acquire or renew the lease; will retry", "error", err)
		}

		switch {
		case held:
			renewed = began
			if stop == nil {
				l.log.Info("acquired the lease")
				stop = start(ctx, lead)
			}
		case stop != nil && (err == nil || time.Since(renewed) > l.duration/2):
			l.log.Warn("lost the lease")
			stop()
			stop = nil
		}
		_ = clock.Sleep(ctx, period)
	}

	if stop != nil {
		stop()
		l.release(context.WithoutCancel(ctx), period)
	}
}

// acquire makes one attempt to take or renew the Lease.
func (l *lease) acquire(ctx context.Context, timeout time.Duration) (held bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	spec := map[string]any{
		"holderIdentity": l.identity, "leaseDurationSeconds": int64(math.Ceil(l.duration.Seconds())),
		"renewTime": time.Now().UTC().Format(metav1.RFC3339Micro),
	}

	o, err := l.client.Get(ctx, adapterName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		o = leases.new(adapterName)
		o.Object["spec"] = spec
		_, err = l.client.Create(ctx, o, metav1.CreateOptions{})
	case err != nil:
		return false, err
	case !l.available(o):
		return false, nil
	default:
		o.Object["spec"] = spec
		_, err = l.client.Update(ctx, o, metav1.UpdateOptions{})
	}
	return err == nil, err
}

func (l *lease) available(o *object) bool {
	if o.GetResourceVersion() != l.seenVersion {
		l.seenVersion = o.GetResourceVersion()
		l.seenAt = time.Now()
	}
	holder := text(o, "spec", "holderIdentity")
	seconds, _, _ := unstructured.NestedInt64(o.Object, "spec", "leaseDurationSeconds")
	return holder == "" || holder == l.identity || time.Since(l.seenAt) > time.Duration(seconds)*time.Second
}

// release lets another replica lead at once. If it fails, the Lease expires.
func (l *lease) release(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o, err := l.client.Get(ctx, adapterName, metav1.GetOptions{})
	if err == nil && text(o, "spec", "holderIdentity") == l.identity {
		unstructured.RemoveNestedField(o.Object, "spec", "holderIdentity")
		_, _ = l.client.Update(ctx, o, metav1.UpdateOptions{})
	}
}

// start runs f in a goroutine. The returned function cancels it and waits for its end.
func start(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}
