package manifest

import (
	"errors"
	"regexp"
	"strconv"
	"time"
)

// logicalBackupSection covers scheduled dumps.
var logicalBackupSection = section{
	fields: []field{
		bind("spec.enableLogicalBackup", func(s *spec) *bool { return &s.LogicalBackup.Enabled },
			func(r *reader, p *element, into *bool) { *into, _ = r.boolean(p) },
			boolean("Take logical backups with pg_dumpall")).causes(EffectNone, ""),
		bind("spec.logicalBackupSchedule", func(s *spec) *string { return &s.LogicalBackup.Schedule },
			checked(checkOptionalSchedule),
			text("When to take logical backups, in cron syntax and UTC")).causes(EffectNone, ""),
		bind("spec.logicalBackupRetention", func(s *spec) *string { return &s.LogicalBackup.Retention },
			checked(CheckRetention), text("How long to keep logical backups, such as 2 weeks")).
			causes(EffectNone, "applies after the next logical backup"),
	},
}

func checkOptionalSchedule(s string) error {
	if s == "" {
		return nil
	}
	return checkSchedule(s)
}

// retentionPattern is the part of the relative dates of GNU date, to which the operator passes the value, that makes
// sense as a retention period.
var retentionPattern = regexp.MustCompile(`^([1-9][0-9]{0,3}) ?(hour|day|week|month|year)s?$`)

// CheckRetention validates a retention period such as "2 weeks". The empty string means forever. The error has no
// model.Code, and is worded to follow the name of the field.
func CheckRetention(period string) error {
	if period != "" && !retentionPattern.MatchString(period) {
		return errors.New(`must be 1 to 9999 hours, days, weeks, months or years, such as "2 weeks"`)
	}
	return nil
}

// RetentionStart returns the beginning of the period that ends at now, or the zero time if period is empty or invalid.
func RetentionStart(period string, now time.Time) time.Time {
	m := retentionPattern.FindStringSubmatch(period)
	if m == nil {
		return time.Time{}
	}

	n, _ := strconv.Atoi(m[1]) // at most four digits
	now = now.UTC()
	switch m[2] {
	case "hour":
		return now.Add(-time.Duration(n) * time.Hour)
	case "day":
		return now.AddDate(0, 0, -n)
	case "week":
		return now.AddDate(0, 0, -7*n)
	case "month":
		return now.AddDate(0, -n, 0)
	}
	return now.AddDate(-min(n, now.Year()-1), 0, 0) // JSON has no negative years
}
