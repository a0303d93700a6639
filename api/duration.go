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
		days, rest = days+time.Duration(n)*unit, m[3]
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
