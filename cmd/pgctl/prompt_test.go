package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/creack/pty"

	"github.com/pgctl/pgctl/node/apitest"
)

func TestLongStepIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		progress := reminding(func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) })
		time.Sleep(9 * time.Second)
		progress("%s: install PostgreSQL", "db1")
		time.Sleep(20 * time.Second)
		progress("done")
		want := []string{
			"still working; last message 8s ago: connecting", "db1: install PostgreSQL",
			"still working; last message 8s ago: db1: install PostgreSQL",
			"still working; last message 16s ago: db1: install PostgreSQL", "done",
		}
		if !slices.Equal(lines, want) {
			t.Errorf("%q", lines)
		}
	})
}

func TestCtrlCEndsAPrompt(t *testing.T) {
	cfg := apitest.Start(t, apitest.New(t).Options())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "pgctl", "delete", "shop",
		"--address", cfg.Addresses[0], "--ca", cfg.CA, "--cert", cfg.Cert, "--key-file", cfg.Key)
	c.Env = []string{"HOME=" + t.TempDir()}
	tty, err := pty.Start(c)
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()

	screen := bufio.NewReader(tty)
	for line := ""; !strings.Contains(line, "(installation at "+cfg.Addresses[0]+")"); {
		line, err = screen.ReadString('\n')
		if err != nil {
			t.Fatalf("no prompt has named the installation: %v", err)
		}
	}

	fmt.Fprint(tty, "\x03")
	rest, _ := io.ReadAll(screen) // ends with EIO
	if err := c.Wait(); err == nil || !strings.Contains(string(rest), "nothing was changed") {
		t.Errorf("%v: %s", err, rest)
	}
}
