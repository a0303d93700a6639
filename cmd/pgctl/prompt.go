package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/pgctl/pgctl/model"
)

// terminal is locked during a prompt, so that progress does not write into it.
var terminal sync.Mutex

// terminalPrompter prompts the user on the terminal.
type terminalPrompter struct{}

// Secret reads a line without echoing it. It fails if there is no terminal.
func (terminalPrompter) Secret(question string) (string, error) {
	if !isTerminal() {
		return "", model.Errorf(model.CodeUnauthorized, "cannot prompt without a terminal: %s",
			strings.TrimSuffix(question, ": "))
	}

	terminal.Lock()
	defer terminal.Unlock()
	fmt.Fprint(os.Stderr, question)
	defer fmt.Fprintln(os.Stderr)

	fd := int(os.Stdin.Fd())
	echoing, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	line, err := untilInterrupt(func() ([]byte, error) { return term.ReadPassword(fd) })
	return line, cmp.Or(err, term.Restore(fd, echoing))
}

// untilInterrupt returns what read does, or context.Canceled after Ctrl-C. Since run catches that signal, it does not
// end a read by itself.
func untilInterrupt(read func() ([]byte, error)) (string, error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = read()
		done <- err
	}()

	select {
	case err := <-done:
		return string(line), err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// readAnswer prints a question to w, and reads a line from standard input.
func readAnswer(w io.Writer, question string) (string, error) {
	return untilInterrupt(func() ([]byte, error) {
		fmt.Fprint(w, question)
		return bufio.NewReader(os.Stdin).ReadBytes('\n')
	})
}

// Confirm reports whether the user answers "yes". It returns false if there is no terminal.
func (terminalPrompter) Confirm(question string) bool {
	if !isTerminal() {
		return false
	}

	terminal.Lock()
	defer terminal.Unlock()
	line, err := readAnswer(os.Stderr, question+" (yes/no) ")
	return err == nil && strings.TrimSpace(line) == "yes"
}

// isTerminal reports whether standard input is a terminal.
func isTerminal() bool {
	_, err := unix.IoctlGetTermios(int(os.Stdin.Fd()), unix.TCGETS)
	return err == nil
}

// ask prints a prompt and returns the line entered.
func (s *session) ask(question string) string {
	s.slowNotice.Stop()
	line, err := readAnswer(s.App.ErrWriter, question)
	if err != nil && line == "" {
		fmt.Fprintln(s.App.ErrWriter)
	}
	return strings.TrimSpace(line)
}

// in adds the installation to an effect, so that nobody confirms in the wrong context.
func (s *session) in(effect string) string {
	if s.installation == "" {
		return effect
	}
	return effect + " (installation " + s.installation + ")"
}

// confirm has the user agree to an effect, which completes "this would", with --yes or at a prompt.
func (s *session) confirm(effect string) error {
	if s.Bool("yes") {
		return nil
	}
	if isTerminal() {
		if answer := s.ask("This will " + s.in(effect) + ". Continue? [y/N] "); answer == "y" || answer == "yes" {
			return nil
		}
	}
	return model.Errorf(model.CodeRefused, "this would %s", s.in(effect)).
		WithHint("nothing was changed; use --yes to confirm")
}

// confirmByName is like confirm for an effect that destroys data. It takes the name of what loses the data, in
// --confirm or at a prompt, so that a script cannot hit something else through a variable.
func (s *session) confirmByName(name, effect string) error {
	given := s.StringSlice("confirm")
	if len(given) == 0 && !s.Bool("yes") && isTerminal() {
		given = strings.Fields(s.ask("This will " + s.in(effect) + ".\nType " + name + " to continue: "))
	}

	switch {
	case slices.Contains(given, name):
		return nil
	case len(given) == 0:
		return model.Errorf(model.CodeRefused, "this would %s", s.in(effect)).
			WithHint("nothing was changed; use --confirm %s", name)
	}
	return model.Errorf(model.CodeRefused, "%q does not match %q: nothing was changed", given[0], name)
}

// remindInterval is the longest silence of a command that works on hosts.
const remindInterval = 8 * time.Second

// reminding returns a function like printf that repeats its last line whenever nothing has followed for
// remindInterval. Installing packages and rebooting can take minutes.
func reminding(printf func(string, ...any)) func(string, ...any) {
	last := "connecting"
	since := time.Now()

	terminal.Lock()
	defer terminal.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(remindInterval, func() {
		terminal.Lock()
		defer terminal.Unlock()
		printf("still working; last message %s ago: %s", time.Since(since).Round(time.Second), last)
		timer.Reset(remindInterval)
	})

	return func(format string, args ...any) {
		terminal.Lock()
		defer terminal.Unlock()
		last = fmt.Sprintf(format, args...)
		since = time.Now()
		printf("%s", last)
		timer.Reset(remindInterval)
	}
}
