package manifest

import (
	"errors"
	"regexp"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	logicalEnabledPath   = "spec.enableLogicalBackup"
	logicalSchedulePath  = "spec.logicalBackupSchedule"
	logicalRetentionPath = "spec.logicalBackupRetention"
)

// logicalBackupSection covers scheduled dumps.
var logicalBackupSection = section{
	fields: []field{
		{path: logicalEnabledPath, treatment: used, read: func(r *reader, p *element) {
			r.cluster.Spec.LogicalBackup.Enabled, _ = r.boolean(p)
		}},
		{path: logicalSchedulePath, treatment: used, read: func(r *reader, p *element) {
			r.cluster.Spec.LogicalBackup.Schedule = r.optionalText(p, checkSchedule)
		}},
		{path: logicalRetentionPath, treatment: used, read: func(r *reader, p *element) {
			r.cluster.Spec.LogicalBackup.Retention = r.optionalText(p, CheckRetention)
		}},
	},
	encode: func(e *encoder, c *model.Cluster) {
		e.setOptional(logicalEnabledPath, c.Spec.LogicalBackup.Enabled)
		e.setOptional(logicalSchedulePath, c.Spec.LogicalBackup.Schedule)
		e.setOptional(logicalRetentionPath, c.Spec.LogicalBackup.Retention)
	},
	diff: func(d *differ, old, new *model.Cluster) {
		from, to := old.Spec.LogicalBackup, new.Spec.LogicalBackup
		d.value(logicalEnabledPath, strconv.FormatBool(from.Enabled), strconv.FormatBool(to.Enabled), EffectNone, "")
		d.value(logicalSchedulePath, from.Schedule, to.Schedule, EffectNone, "")
		d.value(logicalRetentionPath, from.Retention, to.Retention, EffectNone, "applies after the next logical backup")
	},
}

// optionalText reads a string that is empty or passes check.
func (r *reader) optionalText(p *element, check func(string) error) string {
	s, _ := r.text(p)
	if s != "" {
		if err := check(s); err != nil {
			r.invalid(p, "%v", err)
		}
	}
	return s
}

// retentionPattern is the part of the relative dates of GNU date, to which the operator passes the value, that makes
// sense as a retention period.
var retentionPattern = regexp.MustCompile(`^([1-9][0-9]{0,3}) ?(hour|day|week|month|year)s?$`)

// CheckRetention validates a retention period such as "2 weeks". The empty string means forever.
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
	switch now = now.UTC(); m[2] {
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
