package health_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/health"
)

func TestShellKeepsArgumentsOfCommand(t *testing.T) {
	args := []string{"plain", "", "two words", "it's", `"Quoted" 'twice'`, "$HOME", "`id`", `back\`, "*", "a\nb", "~"}
	script := `pgctl() { printf '%s|' "$@"; }; ` + health.Command(args...)
	got, err := exec.CommandContext(t.Context(), "sh", "-c", script).Output()
	if want := strings.Join(args, "|") + "|"; err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
