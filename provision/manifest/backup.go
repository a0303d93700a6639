package manifest

import (
	"cmp"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
)

const backupPath = "spec.pgctl.backup"

// backupSection covers backups and cloning.
var backupSection = section{
	fields: []field{
		{path: backupPath, treatment: object},
		backupText("repository", checkRepositoryURL, func(b *model.Backup) *string { return &b.Repository.URL }),
		backupText("endpoint", checkEndpoint, func(b *model.Backup) *string { return &b.Repository.Endpoint }),
		backupText("region", checkPlainName, func(b *model.Backup) *string { return &b.Repository.Region }),
		backupText("credentialsSecret", checkPlainName,
			func(b *model.Backup) *string { return &b.Repository.CredentialsSecret }),
		backupText("encryptionSecret", checkPlainName,
			func(b *model.Backup) *string { return &b.Repository.EncryptionSecret }),
		backupText("schedule", checkSchedule, func(b *model.Backup) *string { return &b.Schedule }),
		backupText("verifySchedule", checkSchedule, func(b *model.Backup) *string { return &b.VerifySchedule }),
		{path: backupPath + ".keep", treatment: used, read: func(r *reader, p *element) {
			n, _ := r.integer(p, 1, maxKeep)
			r.cluster.Spec.Backup.Keep = int(n)
		}},
		{path: backupPath + ".keepDays", treatment: used, read: func(r *reader, p *element) {
			n, _ := r.integer(p, 1, maxKeep)
			r.cluster.Spec.Backup.KeepDays = int(n)
		}},

		{path: "spec.clone", treatment: object},
		{path: "spec.clone.cluster", treatment: used, read: func(r *reader, p *element) {
			if s, ok := r.text(p); ok && r.matches(p, s, clusterNames) {
				r.cluster.Spec.Clone.Cluster = s
			}
		}},
		{path: "spec.clone.uid", treatment: used, read: func(r *reader, p *element) {
			if s, ok := r.scalar(p); ok && r.matches(p, s, dnsLabels) {
				r.cluster.Spec.Clone.UID = s
			}
		}},
		{path: "spec.clone.timestamp", treatment: used, read: (*reader).cloneTime},
		{path: "spec.clone.lsn", treatment: used, read: (*reader).cloneLSN},
		{path: "spec.clone.s3_wal_path", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_endpoint", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_access_key_id", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_secret_access_key", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_force_path_style", treatment: refused, note: noSpiloArchive},
	},
	check:  (*reader).checkBackup,
	encode: encodeBackup,
	diff:   diffBackup,
}

const (
	maxKeep        = 1000
	noSpiloArchive = "pgctl cannot read the archives of WAL-G; it clones from its own repositories"
)

func backupText(name string, check func(string) error, value func(*model.Backup) *string) field {
	return field{path: backupPath + "." + name, treatment: used, read: func(r *reader, p *element) {
		if s, ok := r.text(p); ok {
			if err := check(s); err != nil {
				r.invalid(p, "%v", err)
			}
			*value(&r.cluster.Spec.Backup) = s
		}
	}}
}

// CheckRepository validates a repository that does not come from a manifest. The zero value is valid.
func CheckRepository(r model.Repository) error {
	if r == (model.Repository{}) {
		return nil
	}
	return cmp.Or(checkRepositoryURL(r.URL), checkEndpoint(cmp.Or(r.Endpoint, "https://default")),
		checkPlainName(cmp.Or(r.Region, "default")), checkPlainName(cmp.Or(r.CredentialsSecret, "none")),
		checkPlainName(cmp.Or(r.EncryptionSecret, "none")))
}

var bucketURL = lazyregexp.New(`^s3://[a-z0-9][-.a-z0-9]{1,61}[a-z0-9](/[A-Za-z0-9_][-_.A-Za-z0-9]*)*$`)

func checkRepositoryURL(s string) error {
	wellFormed := s == model.NoRepository || dirNames.pattern.MatchString(s) || bucketURL.MatchString(s)
	if wellFormed && len(s) <= dirNames.maxLen {
		return nil
	}
	return errors.New("must be none, s3://BUCKET[/PREFIX], or " + dirNames.description)
}

func checkEndpoint(s string) error {
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" ||
		strings.TrimSuffix(s, "/") != u.Scheme+"://"+u.Host {
		return errors.New("must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	return nil
}

func checkPlainName(s string) error {
	if len(s) > labelNames.maxLen || !plainNames.pattern.MatchString(s) {
		return errors.New("must consist of " + plainNames.description)
	}
	return nil
}

func checkSchedule(s string) error {
	_, err := NextTime(s, time.Unix(0, 0))
	return err
}

// NextTime returns the first time after the given one that matches a five-field cron expression in UTC.
func NextTime(schedule string, after time.Time) (time.Time, error) {
	invalid := errors.New(`must be a cron expression of five fields, such as "30 2 * * *", that matches some date`)
	if len(strings.Fields(schedule)) != 5 || strings.ContainsAny(schedule, "=@") {
		return time.Time{}, invalid
	}
	parsed, err := cron.ParseStandard(schedule)
	if err != nil {
		return time.Time{}, invalid
	}
	if next := parsed.Next(after.UTC()); !next.IsZero() {
		return next, nil
	}
	return time.Time{}, invalid
}

func (r *reader) cloneTime(p *element) {
	if p.node.Kind == yaml.ScalarNode && p.node.Value == "" {
		return
	}
	if s, ok := r.scalar(p); ok {
		t, err := time.Parse(time.RFC3339Nano, s)
		if r.cluster.Spec.Clone.Time = t.UTC(); err != nil || t.Year() < 2000 || t.Year() > 9000 {
			r.invalid(p, "%q is not a time with a zone, such as 2026-12-25T14:30:00+01:00", truncate(s))
		}
	}
}

func (r *reader) cloneLSN(p *element) {
	if s, ok := r.scalar(p); ok {
		if r.cluster.Spec.Clone.LSN, _ = model.ParseLSN(s); r.cluster.Spec.Clone.LSN == 0 {
			r.invalid(p, "%q is not an LSN, such as 16/B374D848", truncate(s))
		}
	}
}

func (r *reader) checkBackup() {
	r.applyEnvBackup()
	if c := r.cluster.Spec.Clone; c.Cluster == "" && c != (model.Clone{}) {
		r.invalid(r.at("spec.clone.cluster"), "is required")
	}
}

// backupValues returns the section's fields as text, with empty strings for those that are not set.
func backupValues(c *model.Cluster) [][2]string {
	b, clone := c.Spec.Backup, c.Spec.Clone
	var at, lsn string
	if !clone.Time.IsZero() {
		at = clone.Time.Format(time.RFC3339Nano)
	}
	if clone.LSN != 0 {
		lsn = clone.LSN.String()
	}
	return [][2]string{
		{backupPath + ".repository", b.Repository.URL},
		{backupPath + ".endpoint", b.Repository.Endpoint},
		{backupPath + ".region", b.Repository.Region},
		{backupPath + ".credentialsSecret", b.Repository.CredentialsSecret},
		{backupPath + ".encryptionSecret", b.Repository.EncryptionSecret},
		{backupPath + ".schedule", b.Schedule},
		{backupPath + ".verifySchedule", b.VerifySchedule},
		{"spec.clone.cluster", clone.Cluster},
		{"spec.clone.uid", clone.UID},
		{"spec.clone.timestamp", at},
		{"spec.clone.lsn", lsn},
	}
}

func encodeBackup(e *encoder, c *model.Cluster) {
	for _, v := range backupValues(c) {
		e.setOptional(v[0], v[1])
	}
	e.setOptional(backupPath+".keep", c.Spec.Backup.Keep)
	e.setOptional(backupPath+".keepDays", c.Spec.Backup.KeepDays)
}

func diffBackup(d *differ, old, new *model.Cluster) {
	before := backupValues(old)
	for i, v := range backupValues(new) {
		effect, reason := EffectNone, ""
		switch {
		case strings.HasPrefix(v[0], "spec.clone"):
			reason = "applies only to a new cluster"
		case i == 0 && old.Spec.ArchivesWAL() != new.Spec.ArchivesWAL():
			effect, reason = EffectRestart, "changing archive_mode requires a restart"
		case i == 0:
			effect, reason = EffectReload, "earlier backups stay where they are, and are no longer listed or expired"
		}
		d.value(v[0], before[i][1], v[1], effect, reason)
	}
	count := func(n int) string { return strings.TrimPrefix(strconv.Itoa(n), "0") }
	from, to := old.Spec.Backup, new.Spec.Backup
	d.value(backupPath+".keep", count(from.Keep), count(to.Keep), EffectNone, "applies after the next backup")
	d.value(backupPath+".keepDays", count(from.KeepDays), count(to.KeepDays), EffectNone, "applies after the next backup")
}
