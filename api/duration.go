package api

import (
	"regexp"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/model"
)

var dayPattern = regexp.MustCompile(`^([0-9]{1,5})([dw])(.*)$`)

// ParseDuration is like [time.ParseDuration], but also accepts days and weeks ("7d", "1w", "1d12h") and
// rejects negative values. Its errors refer to field.
func ParseDuration(text, field string) (time.Duration, error) {
	var days time.Duration
	rest := text
	for m := dayPattern.FindStringSubmatch(rest); m != nil; m = dayPattern.FindStringSubmatch(rest) {
		n, _ := strconv.Atoi(m[1]) // at most five digits
		unit := 24 * time.Hour
		if m[2] == "w" {
			unit *= 7
		}
		days += time.Duration(n) * unit
		rest = m[3]
	}
	if rest == "" && text != "" {
		return days, nil
	}

	d, err := time.ParseDuration(rest)
	if err != nil || d < 0 || days+d < 0 {
		return 0, model.Errorf(model.CodeInvalid, "%q is not a valid duration", text).At(field).
			WithHint("such as 7d, 12h, 90s or 1d12h")
	}
	return days + d, nil
}

// FormatDuration formats d for [ParseDuration], in days if it is a whole number of them.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day && d%day == 0 {
		return strconv.Itoa(int(d/day)) + "d"
	}
	return d.String()
}

// ParseSince parses the parameter since, which is an RFC 3339 time or a duration before now. Errors have CodeInvalid.
func ParseSince(text string, now time.Time) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339, text); err == nil && t.Unix() >= 0 && t.Year() < 9999 {
		return t.UTC(), nil
	}
	if d, err := ParseDuration(text, "since"); err == nil {
		return now.Add(-d), nil
	}
	return time.Time{}, model.Invalid("since", "%.40q is neither a duration nor a time", text).
		WithHint("such as 10m, 2d or 2026-03-01T14:30:00Z")
}
