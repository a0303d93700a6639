package manifest

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

const (
	onlyNewClusters = "applies only to a new cluster"
	noSpiloArchive  = "pgctl cannot read the archives of WAL-G; it clones from its own repositories"
	maxMask         = 64 << 10
)

// cloneSection covers copies of clusters, and what keeps a cluster from being treated like one.
var cloneSection = section{
	fields: []field{
		{path: "spec.clone", treatment: object},
		bind("spec.clone.cluster", func(s *spec) *string { return &s.Clone.Cluster },
			clusterNames.read, text("Cluster whose data the new cluster starts with")).causes(EffectNone, onlyNewClusters),
		bind("spec.clone.uid", func(s *spec) *string { return &s.Clone.UID },
			(*reader).cloneLabel, scalar("Selects one of several clusters that had that name")).
			causes(EffectNone, onlyNewClusters),
		bindAs("spec.clone.timestamp", func(s *spec) *time.Time { return &s.Clone.Time },
			(*reader).cloneTime, formatTime, scalar("Time up to which to restore, with a zone")).
			causes(EffectNone, onlyNewClusters),
		bindAs("spec.clone.lsn", func(s *spec) *model.Clone { return &s.Clone },
			(*reader).cloneLSN, formatLSN, scalar("LSN up to which to restore")),
		bindAs("spec.clone.before", func(s *spec) *model.Clone { return &s.Clone }, (*reader).cloneBefore,
			model.Clone.ChangeID, text("ID of the change before which to stop")),
		bind("spec.clone.backup", func(s *spec) *string { return &s.Clone.Backup },
			checked(checkBackupID), text("ID of the base backup to begin with")).causes(EffectNone, onlyNewClusters),
		bind("spec.clone.salvage", func(s *spec) *bool { return &s.Clone.Salvage },
			func(r *reader, p *element, into *bool) { *into, _ = r.boolean(p) },
			boolean("Restore the rest if data of the backup is lost or damaged")).causes(EffectNone, onlyNewClusters),
		bind("spec.clone.instance", func(s *spec) *string { return &s.Clone.Instance }, (*reader).cloneLabel,
			scalar("Running instance to copy, with all WAL that it has")).causes(EffectNone, onlyNewClusters),
		bind("spec.clone.thin", func(s *spec) *bool { return &s.Clone.Thin },
			func(r *reader, p *element, into *bool) { *into, _ = r.boolean(p) },
			boolean("Share the blocks of a running instance, on XFS or Btrfs")).causes(EffectNone, onlyNewClusters),
		bindAs("spec.clone.expires", func(s *spec) *time.Duration { return &s.Clone.Expires }, (*reader).cloneExpires,
			formatExpires, scalar("Time after its creation at which the copy is deleted, such as 8h or 7d")).
			causes(EffectNone, ""),
		bind("spec.clone.mask", func(s *spec) *string { return &s.Clone.Mask },
			(*reader).cloneMask, text("psql script that runs in the copy before any client can connect")),
		bind("spec.clone.maskUser", func(s *spec) *string { return &s.Clone.MaskUser }, roleNames.read,
			text("Role with whose rights the mask runs; by default the owner of the databases")).
			causes(EffectNone, "the code of the tables that the mask changes gets this role's rights too"),
		bind("spec.clone.refresh", func(s *spec) *string { return &s.Clone.Refresh }, checked(checkSchedule),
			text("When the copy gets the present data of its source, in cron syntax and UTC")).
			causes(EffectNone, "each refresh replaces all data of this cluster"),
		{path: "spec.clone.s3_wal_path", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_endpoint", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_access_key_id", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_secret_access_key", treatment: refused, note: noSpiloArchive},
		{path: "spec.clone.s3_force_path_style", treatment: refused, note: noSpiloArchive},
		bind("spec.pgctl.deletionProtection", func(s *spec) *bool { return &s.DeletionProtection },
			func(r *reader, p *element, into *bool) { *into, _ = r.boolean(p) },
			boolean("Refuse deletion, a restore in place, and the pruning of backups")).causes(EffectNone, ""),
	},
	check: (*reader).checkClone,
	diff:  diffClone,
}

func (r *reader) cloneLabel(p *element, into *string) {
	if s, ok := r.scalar(p); ok && r.matches(p, s, dnsLabels) {
		*into = s
	}
}

func (r *reader) cloneTime(p *element, into *time.Time) {
	if p.node.Kind == yaml.ScalarNode && p.node.Value == "" {
		return
	}
	if s, ok := r.scalar(p); ok {
		t, err := parseTargetTime(s)
		*into = t
		if err != nil {
			r.problem(p, model.AsError(err))
		}
	}
}

func (r *reader) cloneLSN(p *element, into *model.Clone) {
	s, ok := r.scalar(p)
	if ok && into.LSN != 0 {
		r.invalid(p, "cannot be combined with spec.clone.before")
		return
	}

	into.LSN, _ = model.ParseLSN(s)
	if ok && into.LSN == 0 {
		r.invalid(p, "%q is not an LSN, such as 16/B374D848", truncate(s))
	}
}

func (r *reader) cloneBefore(p *element, into *model.Clone) {
	s, ok := r.text(p)
	switch target, err := model.ParseChangeID(s); {
	case !ok:
	case err != nil:
		r.problem(p, model.AsError(err))
	case into.LSN != 0:
		r.invalid(p, "cannot be combined with spec.clone.lsn")
	default:
		into.Timeline = target.Timeline
		into.LSN = target.LSN
	}
}

func (r *reader) cloneExpires(p *element, into *time.Duration) {
	if s, ok := r.scalar(p); ok {
		*into, _ = model.ParseDuration(s, "expires")
		if *into < time.Second {
			r.invalid(p, "%q is not a duration, such as 8h or 7d", truncate(s))
		}
	}
}

// cloneMask admits line breaks and tabs, unlike other texts.
func (r *reader) cloneMask(p *element, into *string) {
	isOdd := func(c rune) bool { return unicode.IsControl(c) && !strings.ContainsRune("\t\r\n", c) }
	if !strings.ContainsAny(p.node.Value, "\t\r\n") {
		*into, _ = r.text(p)
	} else {
		*into = p.node.Value
		if strings.ContainsFunc(*into, isOdd) {
			r.invalid(p, "must not contain control characters")
		}
	}

	if len(*into) > maxMask {
		r.invalid(p, "must have at most %d kB", maxMask>>10)
	}
}

func (r *reader) checkClone() {
	if c := r.cluster.Spec.Clone; c.Cluster == "" && c != (model.Clone{}) {
		r.invalid(r.at("spec.clone.cluster"), "is required")
	}
}

// diffClone shows no part of the mask, which may hold a key.
func diffClone(d *differ, old, new *model.Cluster) {
	path := "spec.clone.lsn"
	from := old.Spec.Clone
	to := new.Spec.Clone
	if to.Timeline != 0 {
		path = "spec.clone.before"
	}
	d.value(path, from.ChangeID()+formatLSN(from), to.ChangeID()+formatLSN(to), EffectNone, onlyNewClusters)

	describe := func(mask string) string { return unlessDefault(fmt.Sprint(len(mask), " bytes"), "0 bytes") }
	after := describe(to.Mask)
	if from.Mask != to.Mask && len(from.Mask) == len(to.Mask) {
		after += ", changed"
	}
	d.value("spec.clone.mask", describe(from.Mask), after, EffectNone, "applies to a new copy, and to each refresh")
}

func checkBackupID(id string) error {
	if _, err := time.Parse("20060102T150405Z", id); err != nil {
		return errors.New("must be the ID of a base backup, such as 20261225T010000Z")
	}
	return nil
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format(time.RFC3339Nano)
}

func formatLSN(c model.Clone) string {
	if c.LSN == 0 || c.Timeline != 0 {
		return ""
	}
	return c.LSN.String()
}

func formatExpires(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return model.FormatDuration(d)
}

// ParseTarget parses a recovery target, of which at most one part may be set. The time is in RFC 3339 format or as
// PostgreSQL prints a timestamptz. It returns CodeInvalid if both are set, or one is malformed, the LSN 0/0 or a time
// before 2000.
func ParseTarget(at, lsn string) (target model.Clone, err error) {
	switch {
	case at != "" && lsn != "":
		return target, model.Errorf(model.CodeInvalid, "give either a time or an LSN")
	case lsn != "":
		target.LSN, err = model.ParseLSN(lsn)
		if err == nil && target.LSN == 0 {
			err = model.Errorf(model.CodeInvalid, "0/0 is not a valid LSN")
		}
		return target, err
	case at == "":
		return target, nil
	}

	target.Time, err = parseTargetTime(at)
	return target, err
}

// parseTargetTime refuses a time before PostgreSQL's epoch, which no commit can have.
func parseTargetTime(text string) (time.Time, error) {
	t, err := model.ParseZonedTime(text, "")
	if err == nil && t.Year() < 2000 {
		return time.Time{}, model.Errorf(model.CodeInvalid, "%.40q is before the year 2000", text)
	}
	return t, err
}

// CloneOf returns a cluster with the spec of source that restores it up to target. It omits what only the source can
// have: the tags of its instances, its ports, sockets and fixed addresses, and its deletion protection.
func CloneOf(source model.Cluster, name string, target model.Clone) *model.Cluster {
	c := source
	target.Cluster = source.Name
	c.Name = name
	c.Spec.Clone = target
	c.Spec.Tags = nil
	c.Spec.Instances = max(c.Spec.Instances, 1)
	c.Spec.Standby = model.Standby{}
	c.Spec.Import = model.Import{}
	c.Spec.DeletionProtection = false
	c.Spec.Subscriptions = nil
	c.Spec.HostTLS = model.HostTLS{} // its hosts may lack the files, and only an admin may hand out their keys
	c.Spec.ArchiveCommand = ""       // a restore of the source would follow the clone's timeline
	PinEncryption(&c.Spec.Backup)

	if name != source.Name {
		c.Spec.Port = 0
		c.Spec.PatroniPort = 0
		c.Spec.ListenAddresses = nil
		c.Spec.SocketDirs = nil
		c.Spec.PatroniAddresses = nil
		c.Spec.WALDirectory = ""
		c.Spec.RunAsPostgres = false
	}
	if source.UpgradePending() {
		c.Spec.Version = source.Status.Upgrade.From
	}
	c.Spec.VirtualIPs = map[model.Service][]string{}
	for service := range source.Spec.VirtualIPs {
		c.Spec.VirtualIPs[service] = nil
	}
	return &c
}

// Shrink leaves a result of CloneOf one instance, and no virtual IP, pooler, replication slot, archive or backups.
// It keeps the backups if its class demands them. Neither selectors nor pgctl doctor take it for its source.
func Shrink(c *model.Cluster) *model.Cluster {
	c.Labels = nil
	c.Annotations = maps.Collect(maps.All(c.Annotations))
	c.Annotations[model.ProductionAnnotation] = "false"

	s := &c.Spec
	s.Instances = 1
	s.Durability = model.Durability{Mode: s.Durability.Mode}
	s.VirtualIPs = nil
	s.Pooler = model.Pooler{}
	s.Slots = nil
	if !fixesBackups(c) {
		s.Backup = model.Backup{Repository: model.Repository{URL: model.NoRepository}}
	}
	s.LogicalBackup = model.LogicalBackup{}
	return c
}
