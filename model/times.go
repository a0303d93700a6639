package model

import (
	"slices"
	"strings"
	"time"
)

// The forms of a time, which docs/reference/times.md describes to users. A space may replace the T, and seconds may
// have a fraction.
var (
	zonedLayouts = []string{time.RFC3339, "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00", "2006-01-02T15:04Z07"}
	localLayouts = []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}
	clockLayouts = []string{time.TimeOnly, "15:04"}
)

// ParseZonedTime parses a time that means the same everywhere, as the target of a restore must: one in RFC 3339 format,
// or as PostgreSQL prints a timestamptz. It returns the time in UTC. It fails with CodeInvalid at field for any other
// text, and for a year outside 1970 to 9000.
func ParseZonedTime(text, field string) (time.Time, error) {
	if t, ok := parseLayouts(text, zonedLayouts, time.UTC); ok && hasPlausibleYear(t) {
		return t.UTC(), nil
	}
	return time.Time{}, Invalid(field, "%.40q is not a time with a zone", text).
		WithHint("such as 2026-12-25T14:30:00+01:00")
}

// ParsePastTime is like [ParseZonedTime], but also accepts a date or time in the zone of now, and a duration before now
// with an optional minus sign. A time of day means its last occurrence.
func ParsePastTime(text, field string, now time.Time) (time.Time, error) {
	if ago, ok := parseAgo(text); ok {
		return now.Add(-ago).UTC(), nil
	}
	if t, ok := parseDate(text, now.Location()); ok {
		return t.UTC(), nil
	}

	clock, ok := parseLayouts(text, clockLayouts, time.UTC)
	if !ok {
		return time.Time{}, Invalid(field, "%.40q is neither a time nor a duration", text).
			WithHint(`such as 90s for that long ago, 14:05:30, "2026-03-01 14:05" or 2026-03-01T14:05:00Z`)
	}
	if today := onDay(now, 0, clock); !today.After(now) {
		return today, nil
	}
	return onDay(now, -1, clock), nil
}

// ParseFutureTime is like [ParseZonedTime], but also accepts a date or time in the zone of now. A time of day means its
// next occurrence. It does not check that a date lies ahead.
func ParseFutureTime(text, field string, now time.Time) (time.Time, error) {
	if t, ok := parseDate(text, now.Location()); ok {
		return t.UTC(), nil
	}

	clock, ok := parseLayouts(text, clockLayouts, time.UTC)
	if !ok {
		return time.Time{}, Invalid(field, "%.40q is not a time", text).
			WithHint(`such as 03:00, "2030-01-31 03:00" or 2030-01-31T03:00:00Z`)
	}
	if today := onDay(now, 0, clock); today.After(now) {
		return today, nil
	}
	return onDay(now, 1, clock), nil
}

// PastTimeParameter rewrites a text for [ParsePastTime] so that a daemon in another zone reads it as it is meant here.
// An empty text is unchanged. So is a duration, which then does not depend on the local clock. It fails like
// ParsePastTime.
func PastTimeParameter(text, field string, now time.Time) (string, error) {
	if _, isDuration := parseAgo(text); isDuration || text == "" {
		return text, nil
	}
	t, err := ParsePastTime(text, field, now)
	if err != nil {
		return "", err
	}
	return t.Format(time.RFC3339Nano), nil
}

func parseAgo(text string) (time.Duration, bool) {
	ago, err := ParseDuration(strings.TrimPrefix(text, "-"), "")
	return ago, err == nil
}

// parseDate parses any form that has a date. zone applies unless the text names one.
func parseDate(text string, zone *time.Location) (time.Time, bool) {
	t, ok := parseLayouts(text, slices.Concat(zonedLayouts, localLayouts), zone)
	return t, ok && hasPlausibleYear(t)
}

func parseLayouts(text string, layouts []string, zone *time.Location) (time.Time, bool) {
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range layouts {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// hasPlausibleYear excludes the zero time, which means "not set", and the years that JSON cannot encode.
func hasPlausibleYear(t time.Time) bool { return t.Unix() >= 0 && t.UTC().Year() <= 9000 }

// onDay returns, in UTC, when the clocks in the zone of now show a time of day, some days after now.
func onDay(now time.Time, days int, clock time.Time) time.Time {
	year, month, day := now.Date()
	hour, minute, second := clock.Clock()
	return time.Date(year, month, day+days, hour, minute, second, clock.Nanosecond(), now.Location()).UTC()
}
