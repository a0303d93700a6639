package model

import (
	"testing"
	"time"
)

var tenPastMidnight = time.Date(2026, 3, 2, 0, 10, 0, 0, time.FixedZone("", 3600))

func TestParseTimes(t *testing.T) {
	format := func(at time.Time, err error) string {
		if err != nil {
			return ""
		}
		return at.Format("01-02 15:04:05.9")
	}

	type readings struct{ zoned, past, future string }
	same := func(text string) readings { return readings{text, text, text} }
	for text, want := range map[string]readings{
		"2026-02-01T12:00:00.5Z": same("02-01 12:00:00.5"),
		"2026-02-01 12:00:00+02": same("02-01 10:00:00"),
		"2026-02-01 12:00+05:30": same("02-01 06:30:00"),
		"2026-02-01 12:00":       {past: "02-01 11:00:00", future: "02-01 11:00:00"},
		"2026-02-01":             {past: "01-31 23:00:00", future: "01-31 23:00:00"},
		"00:05":                  {past: "03-01 23:05:00", future: "03-02 23:05:00"},
		"23:59:30":               {past: "03-01 22:59:30", future: "03-02 22:59:30"},
		"1d":                     {past: "02-28 23:10:00"},
		"-90s":                   {past: "03-01 23:08:30"},
		"":                       {},
		"yesterday":              {},
		"2026-02-30T12:00:00Z":   {},
		"0001-01-01T00:00:00Z":   {},
	} {
		got := readings{
			zoned:  format(ParseZonedTime(text, "at")),
			past:   format(ParsePastTime(text, "at", tenPastMidnight)),
			future: format(ParseFutureTime(text, "at", tenPastMidnight)),
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzPastTime(f *testing.F) {
	for _, text := range []string{"2026-02-01 12:00:00.5+02", "2026-02-01", "00:05", "-1d", "soon"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		meant, err := ParsePastTime(text, "at", tenPastMidnight)
		if err != nil {
			if CodeOf(err) != CodeInvalid {
				t.Errorf("%q: %v", text, err)
			}
			return
		}

		sent, _ := PastTimeParameter(text, "at", tenPastMidnight)
		if read, err := ParsePastTime(sent, "at", tenPastMidnight.UTC()); err != nil || !read.Equal(meant) {
			t.Errorf("%q means %s, but a daemon reads %q as %s, %v", text, meant, sent, read, err)
		}
	})
}
