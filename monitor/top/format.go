package top

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// absent is shown for a value that could not be measured.
const absent = "-"

// printable makes text from a database safe for a terminal. It collapses white space and replaces control and format
// characters, which could move the cursor or reverse the text.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return unicode.ReplacementChar
		}
		return r
	}, strings.Join(strings.Fields(text), " "))
}

func show[T any](v *T, format func(T) string) string {
	if v == nil {
		return absent
	}
	return format(*v)
}

func orAbsent(text string) string { return printable(cmp.Or(text, absent)) }

func integer(n int64) string { return strconv.FormatInt(n, 10) }

func decimal(v float64) string { return strconv.FormatFloat(v, 'f', 1, 64) }

// size formats bytes in at most five characters, with binary prefixes.
func size(bytes int64) string {
	v := float64(bytes)
	unit := 0
	for ; v >= 1000; unit++ {
		v /= 1024
	}

	prefixes := []string{"", "K", "M", "G", "T", "P", "E"}
	switch {
	case unit == 0:
		return integer(bytes)
	case v < 10:
		return fmt.Sprintf("%.1f%s", v, prefixes[unit])
	}
	return fmt.Sprintf("%.0f%s", v, prefixes[unit])
}

func age(ms int64) string {
	switch d := time.Duration(ms) * time.Millisecond; {
	case d < time.Minute:
		return decimal(d.Seconds()) + "s"
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", d/time.Hour, d%time.Hour/time.Minute)
	default:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	}
}
