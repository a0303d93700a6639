package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/pgctl/pgctl/node/model"
)

// terminalPrompter prompts the user on the terminal.
type person struct{}

// Secret reads a line without echoing it. It fails if there is no terminal.
func (person) Secret(question string) (string, error) {
	if !terminal() {
		return "", model.Errorf(model.CodeUnauthorized, "cannot prompt without a terminal: %s",
			strings.TrimSuffix(question, ": "))
	}
	fmt.Fprint(os.Stderr, question)
	line, err := term.ReadPassword(int(os.Stdin.Fd()))
	fmt.Fprintln(os.Stderr)
	return string(line), err
}

// Confirm reports whether the user answers "yes". It returns false if there is no terminal.
func (person) Confirm(question string) bool {
	if !terminal() {
		return false
	}
	fmt.Fprint(os.Stderr, question+" (yes/no) ")
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	return err == nil && strings.TrimSpace(line) == "yes"
}
