package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/pgctl/pgctl/internal/untrusted"
)

// rowf is fmt.Fprintf for a row of a table. Only format can begin a cell or a row, whatever the arguments contain.
func rowf(w io.Writer, format string, args ...any) {
	escaped := make([]any, len(args))
	for n, arg := range args {
		escaped[n] = cell{arg}
	}
	fmt.Fprintf(w, format, escaped...)
}

// cells is an argument of rowf that fills several cells.
type cells []string

// cell is an argument of rowf.
type cell struct{ value any }

// Format implements fmt.Formatter.
func (c cell) Format(f fmt.State, verb rune) {
	texts, several := c.value.(cells)
	if !several {
		texts = cells{fmt.Sprintf(fmt.FormatString(f, verb), c.value)}
	}

	escaped := make([]string, len(texts))
	for n, text := range texts {
		escaped[n] = untrusted.Cell(text)
	}
	fmt.Fprint(f, strings.Join(escaped, "\t"))
}

// maxListed is the number of items that a cell or a line names. JSON has all.
const maxListed = 8

// listCell returns the first items, and counts the others.
func listCell(items []string) string {
	if len(items) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:maxListed], ", "), len(items)-maxListed)
	}
	return orDash(strings.Join(items, ", "))
}
