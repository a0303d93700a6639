package scenario_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
)

// TestFirstUpgrade upgrades this build to one with a higher store level, under writes and with failovers.
func TestFirstUpgrade(t *testing.T) {
	requireFullLab(t)
	next := build(t, "cmd/pgctl", "-overlay", nextReleaseOverlay(t), "-ldflags", "-s -w -X main.release=next")
	runScenarios(t, []scenario.Scenario{scenario.UpgradeTo(next)},
		worker{load: scenario.Idle, limit: 15 * time.Minute, journal: filepath.Join(t.TempDir(), "results")})
}

// nextCommand stores one setting under a name that this build does not know, as raftstore.Level asks of a new command.
const nextCommand = `
type putNextSetting struct{ PutSetting }

func (putNextSetting) minLevel() int { return Level }

func withNextCommands(cmds []Command) (next []Command) {
	for _, c := range cmds {
		if put, ok := c.(PutSetting); ok && put.Key == "` + scenario.NextLevelSetting + `" {
			c = putNextSetting{put}
		}
		next = append(next, c)
	}
	return next
}
`

// nextReleaseOverlay returns the file for go build -overlay that raises the store level.
func nextReleaseOverlay(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	replacements := map[string]string{}
	for _, edit := range []struct{ file, after, insert, append string }{
		{"level.go", "const Level = ", "1 + ", nextCommand},
		{"command.go", "var kinds = map[string]Command{", `"setting.next": putNextSetting{},`, ""},
		{"apply.go", "Apply(ctx context.Context, cmds ...Command) (Result, error) {", "cmds = withNextCommands(cmds)", ""},
	} {
		original, err := filepath.Abs("../../raftstore/" + edit.file)
		must(err)
		text, err := os.ReadFile(original)
		must(err)
		before, after, found := strings.Cut(string(text), edit.after)
		if !found {
			t.Fatalf("%s lacks %q", original, edit.after)
		}

		replacements[original] = filepath.Join(dir, edit.file)
		must(os.WriteFile(replacements[original], []byte(before+edit.after+edit.insert+after+edit.append), 0o644))
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	must(err)
	must(os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o644))
	return filepath.Join(dir, "overlay.json")
}
