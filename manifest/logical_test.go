package manifest

import (
	"strings"
	"testing"
	"time"
)

func TestRetentionStart(t *testing.T) {
	now := time.Date(2026, 12, 25, 12, 0, 0, 0, time.UTC)
	for period, want := range map[string]string{
		"36 hours": "2026-12-24 00", "1 day": "2026-12-24 12", "2weeks": "2026-12-11 12", "3 months": "2026-09-25 12",
		"1 year": "2025-12-25 12", "9999 years": "0001-12-25 12", "": "0001-01-01 00",
	} {
		if got := RetentionStart(period, now).Format("2006-01-02 15"); got != want || CheckRetention(period) != nil {
			t.Errorf("RetentionStart(%q) = %s, want %s", period, got, want)
		}
	}
}

func TestInvalidLogicalBackup(t *testing.T) {
	for line, problem := range map[string]string{
		"logicalBackupRetention: 0 days":     "must be 1 to 9999 hours",
		"logicalBackupRetention: -3 days":    "must be 1 to 9999 hours",
		"logicalBackupRetention: 3 days ago": "must be 1 to 9999 hours",
		"logicalBackupSchedule: '@daily'":    "must be a cron expression",
	} {
		_, err := Parse("x.yaml", []byte(minimalManifest+"  "+line+"\n"), Options{})
		if err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: got %v, want %q", line, err, problem)
		}
	}
}
