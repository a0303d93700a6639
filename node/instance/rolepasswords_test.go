package instance

import (
	"context"
	"testing"

	"github.com/pgctl/pgctl/postgres/config"
)

func TestServerThatLagsDoesNotUndoARotation(t *testing.T) {
	r := roleReconciler{pass: &reconcilePass{audit: true}, secrets: &secretWriter{}}
	for _, step := range []struct {
		local              uint64
		server, sent, want string
	}{
		{20, "20", "second", "second"},
		{20, "10", "first", "second"},
		{30, "30", "third", "third"},
		{25, "25", "recovered", "recovered"}, // the store itself has gone back
	} {
		r.changeIndex = func(string) uint64 { return step.local }
		r.secrets.passwords = func(context.Context, string) (map[string]string, error) {
			return map[string]string{config.PasswordsIndex: step.server, "app": step.sent}, nil
		}
		if err := r.fetchPasswords(t.Context()); err != nil || r.passwords["app"] != step.want {
			t.Errorf("%+v: got %q, %v", step, r.passwords["app"], err)
		}
	}
}
