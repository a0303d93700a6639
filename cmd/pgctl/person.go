package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/pgctl/pgctl/node/model"
)

// person is whoever sits at the terminal, if anybody does.
type person struct{}

// Secret reads a line that is not shown.
func (person) Secret(question string) (string, error) {
	if !terminal() {
		return "", model.Errorf(model.CodeUnauthorized, "nobody is at the terminal to be asked: %s", strings.TrimSuffix(question, ": "))
	}
	fmt.Fprint(os.Stderr, question)
	line, err := term.ReadPassword(int(os.Stdin.Fd()))
	fmt.Fprintln(os.Stderr)
	return string(line), err
}

// Confirm takes only a yes for one.
func (person) Confirm(question string) bool {
	if !terminal() {
		return false
	}
	fmt.Fprint(os.Stderr, question+" (yes/no) ")
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	return err == nil && strings.TrimSpace(line) == "yes"
}
