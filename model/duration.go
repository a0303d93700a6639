package model

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"time"
)

const dayLength = 24 * time.Hour

// durationPattern captures the weeks, the days, and the rest for time.ParseDuration.
var durationPattern = regexp.MustCompile(`^(?:(\d{1,6})w)?(?:(\d{1,6})d)?([\d.].*)?$`)

// ParseDuration parses a duration that a user has written: whole weeks, whole days, and then the units of
// [time.ParseDuration], as in "2w", "1d12h" or "1.5s". A day has 24 hours. It fails with CodeInvalid at field for any
// other text, a sign, or more than 292 years. docs/reference/times.md describes the syntax to users.
func ParseDuration(text, field string) (time.Duration, error) {
	invalid := Invalid(field, "%.40q is not a duration", text).WithHint("such as 90s, 12h, 7d or 1d12h")
	m := durationPattern.FindStringSubmatch(text)
	if m == nil || text == "" {
		return 0, invalid
	}

	weeks, _ := strconv.Atoi(m[1]) // 0 if there are none
	days, _ := strconv.Atoi(m[2])
	allDays := time.Duration(7*weeks + days)
	rest, err := time.ParseDuration(cmp.Or(m[3], "0"))
	if err != nil || allDays > (math.MaxInt64-rest)/dayLength {
		return 0, invalid
	}
	return allDays*dayLength + rest, nil
}

// FormatDuration formats d for [ParseDuration], in days if it is a whole number of them.
func FormatDuration(d time.Duration) string {
	if d >= dayLength && d%dayLength == 0 {
		return strconv.Itoa(int(d/dayLength)) + "d"
	}
	return d.String()
}
