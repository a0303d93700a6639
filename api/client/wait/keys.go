package wait

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

// KeyRotation waits until nothing is pending for a key, and returns its state. It fails with model.CodeUnavailable
// after the timeout.
func (w Waiter) KeyRotation(ctx context.Context, name api.KeyName) (key api.Key, err error) {
	reported := ""
	for deadline := clock.SinceBoot() + w.Timeout; ; {
		out, err := w.Client.Keys(ctx, client.ReadOptions{Consistent: true})
		if err != nil && model.CodeOf(err) != model.CodeUnavailable {
			return key, err
		}

		for _, k := range out.Keys {
			if k.Name == name {
				key = k
			}
		}
		switch {
		case err != nil:
			key.Pending = model.AsError(err).Message
		case key.Pending == "":
			return key, nil
		}

		if key.Pending != reported {
			reported = key.Pending
			w.Progress("%s: in progress: %s", name, reported)
		}

		if clock.SinceBoot() > deadline {
			return key, model.Errorf(model.CodeUnavailable, "the rotation is not complete after %s: %s", w.Timeout, reported).
				WithHint("it continues; see pgctl access key list")
		}
		if err := clock.Sleep(ctx, 250*time.Millisecond); err != nil {
			return key, err
		}
	}
}
