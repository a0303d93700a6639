package main

import (
	"cmp"
	"fmt"
	"time"
)

// orDash returns text, or "-" for an empty table cell.
func orDash(text string) string { return cmp.Or(text, "-") }

// formatTime formats t in local time, with its zone.
func formatTime(t time.Time) string { return t.Local().Format(time.RFC3339) }

// formatAge formats an age in milliseconds.
func formatAge(ms int64) string {
	if ms < 2000 {
		return "now"
	}
	return (time.Duration(ms) * time.Millisecond).Truncate(time.Second).String() + " ago"
}

// formatDays formats the whole days since a time, which is zero if it is unknown.
func formatDays(since time.Time) string {
	if since.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%dd", time.Since(since)/(24*time.Hour))
}

// formatLastSeen formats a heartbeat age in milliseconds; nil means unknown.
func formatLastSeen(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return formatAge(*ms)
}

func yesOrDash(is bool) string {
	if is {
		return "yes"
	}
	return "-"
}
