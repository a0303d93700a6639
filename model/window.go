package model

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Window is a daily or weekly maintenance window, in UTC. The zero value is the first minute of every day.
type Window struct {
	day        string // on which it opens, one of weekdays; empty for every day
	start, end int    // minutes since midnight; if end is lower, it belongs to the next day
}

// weekdays is indexed by time.Weekday.
var weekdays = []string{"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"}

var windowPattern = regexp.MustCompile(`^(?:([A-Za-z]+):)?(\d\d?):(\d\d?)-(\d\d?):(\d\d?)$`)

// ParseWindow parses the syntax of Zalando's Postgres Operator: "HH:MM-HH:MM" for every day, or "Sat:HH:MM-HH:MM".
// As there, the last minute belongs to the window, so "00:00-23:59" is always open. Unlike there, a window may cross
// midnight. The error is an *Error with CodeInvalid.
func ParseWindow(text string) (Window, error) {
	invalid := func(reason, hint string) (Window, error) {
		return Window{}, Errorf(CodeInvalid, "%.40q %s", text, reason).WithHint("%s", hint)
	}

	m := windowPattern.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return invalid("is not a maintenance window", "use 01:00-05:00 or Sat:23:00-02:00, in UTC")
	}
	day := m[1]
	if day != "" && !slices.Contains(weekdays, day) {
		return invalid("has an unknown weekday", "use Mon, Tue, Wed, Thu, Fri, Sat or Sun")
	}

	// The pattern admits only digits.
	startHour, _ := strconv.Atoi(m[2])
	startMinute, _ := strconv.Atoi(m[3])
	endHour, _ := strconv.Atoi(m[4])
	endMinute, _ := strconv.Atoi(m[5])
	if max(startHour, endHour) > 23 || max(startMinute, endMinute) > 59 {
		return invalid("has an invalid time", "use times from 00:00 to 23:59; the last minute is included")
	}
	return Window{day: day, start: startHour*60 + startMinute, end: endHour*60 + endMinute}, nil
}

// String returns w in the syntax of ParseWindow.
func (w Window) String() string {
	text := fmt.Sprintf("%s:%02d:%02d-%02d:%02d", w.day, w.start/60, w.start%60, w.end/60, w.end%60)
	return strings.TrimPrefix(text, ":")
}

// Next returns the first time from now on at which w is open, in UTC. That is now itself if w is open.
func (w Window) Next(now time.Time) time.Time {
	const minutesPerDay = 24 * 60
	now = now.UTC()
	length := time.Duration((w.end-w.start+minutesPerDay)%minutesPerDay+1) * time.Minute

	for day := now.Day() - 1; ; day++ { // yesterday's window may reach into today
		opens := time.Date(now.Year(), now.Month(), day, 0, w.start, 0, 0, time.UTC)
		switch {
		case w.day != "" && w.day != weekdays[opens.Weekday()]:
		case opens.After(now):
			return opens
		case now.Before(opens.Add(length)):
			return now
		}
	}
}

// NextWindow returns the first time from now on at which any of the windows is open. It skips those that do not parse.
// Without a window, maintenance may begin at any time, so the result is now.
func NextWindow(windows []string, now time.Time) time.Time {
	var next []time.Time
	for _, text := range windows {
		if w, err := ParseWindow(text); err == nil {
			next = append(next, w.Next(now))
		}
	}
	if len(next) == 0 {
		return now
	}
	return slices.MinFunc(next, time.Time.Compare)
}
