package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/pgctl/pgctl/model"
)

// terminalPrompter prompts the user on the terminal.
type terminalPrompter struct{}

// Secret reads a line without echoing it. It fails if there is no terminal.
func (terminalPrompter) Secret(question string) (string, error) {
	if !isTerminal() {
		return "", model.Errorf(model.CodeUnauthorized, "cannot prompt without a terminal: %s",
			strings.TrimSuffix(question, ": "))
	}
	fmt.Fprint(os.Stderr, question)
	line, err := term.ReadPassword(int(os.Stdin.Fd()))
	fmt.Fprintln(os.Stderr)
	return string(line), err
}

// Confirm reports whether the user answers "yes". It returns false if there is no terminal.
func (terminalPrompter) Confirm(question string) bool {
	if !isTerminal() {
		return false
	}
	fmt.Fprint(os.Stderr, question+" (yes/no) ")
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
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
	fmt.Fprint(s.App.ErrWriter, question)
	line, err := bufio.NewReader(s.App.Reader).ReadString('\n')
	if err != nil && line == "" {
		fmt.Fprintln(s.App.ErrWriter)
	}
	return strings.TrimSpace(line)
}
