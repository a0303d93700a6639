// Command overlay runs the go command with the mutation hooks of hooks.txt inserted into the production code.
// It uses a build overlay, so the source tree is not modified. Run it in the module root:
//
//	go run ./node/ha/sim/mutation/overlay run ./node/ha/sim/mutations -quick
//	go run ./node/ha/sim/mutation/overlay test ./node/ha/sim/explore
//
// The overlay and the mutations build tag are passed in GOFLAGS, so nested go commands inherit them.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 {
		log.Fatal("usage: overlay run|test|vet [ARGUMENT...]")
	}
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	sources, err := hookedSources(os.DirFS("."), hookTable)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "pgctl-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	overlay, err := writeOverlay(dir, sources)
	if err != nil {
		return err
	}
	inherited, err := exec.Command("go", "env", "GOFLAGS").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	flags := fmt.Sprintf("%s -tags=mutations '-overlay=%s'", strings.TrimSpace(string(inherited)), overlay)

	// Compile every hook, including those in packages that args does not build.
	build := []string{"build"}
	for file := range sources {
		build = append(build, "./"+filepath.Dir(file))
	}
	if err := runGo(flags, build); err != nil {
		return fmt.Errorf("cannot compile with the hooks in %s: %w", hookTablePath, err)
	}
	return runGo(flags, args)
}

// writeOverlay writes sources to dir and returns the path of the JSON file for the go command's -overlay flag.
func writeOverlay(dir string, sources map[string]string) (string, error) {
	replace := map[string]string{}
	for file, source := range sources {
		original, err := filepath.Abs(file)
		if err != nil {
			return "", err
		}
		replace[original] = filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(replace[original], []byte(source), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, data, 0o600)
}

func runGo(flags string, args []string) error {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOFLAGS="+flags)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}
