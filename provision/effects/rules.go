package effects

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pooler"
)

// rules lists the effects in the order in which they are shown. The changelog has the steps that they ask for.
var rules = []rule{
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Spec.HasFloor() },
		summary: "commits wait for at least one standby, even if all standbys fail; to opt out, apply " +
			"spec.pgctl.durability.strict: false after the upgrade, since an earlier false was not stored",
	},
	{
		level:    2,
		concerns: hasDefaultRetention,
		summary:  "backups are also kept for 7 days, which may take more space; keep or keepDays replaces that default",
	},
	{
		level: 2,
		concerns: func(c *model.Cluster) bool {
			return c.Spec.Pooler.Enabled() && pooler.BudgetOf(&c.Spec).PerDatabase < c.Spec.Pooler.MaxDBConnections
		},
		summary: "the pools shrink to fit into max_connections; to keep them, declare maxDBConnections and apply again",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return len(c.Spec.AllDatabases()) > 0 },
		summary: "a declared database or schema that is dropped or renamed is reported, and only pgctl apply creates it " +
			"again",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return len(c.Spec.Slots)+len(c.Spec.Publications) > 0 },
		summary:  "a declared publication or physical slot that is lost is reported, and only pgctl apply creates it again",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return len(c.Spec.Roles()) > 0 },
		summary:  "a role that is removed from the manifest after the upgrade gets NOLOGIN, and its sessions end",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Spec.Instances > 1 },
		summary: "while unlogged tables have rows, planned work restarts the primary in place instead of switching over; " +
			"spec.pgctl.disposableUnloggedTables: true opts out",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Spec.Acks() > 0 },
		summary: "a subscription with synchronous_commit = off, the default of CREATE SUBSCRIPTION, makes the cluster " +
			"degraded",
	},
	{
		level:    2,
		concerns: hasBucket,
		summary: "backups upload again what the bucket's rules would take from them, at most weekly, and what is older " +
			"than 14 days if the credentials cannot read those rules; a rule that is too short degrades the cluster",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return hasBucket(c) || hasBackupKey(c) },
		summary: "superusers can no longer read the credentials and the key of the backups, which a relay holds; " +
			"replace those that they could read until now",
	},
	{
		level:    2,
		concerns: hasBackupKey,
		summary: "a manifest without encryptionSecret keeps the key of the backups, and timeline histories are encrypted " +
			"again after a change of that key",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Spec.Clone.Mask != "" },
		summary:  "the files of this masked copy still have the real rows; only a copy that is made anew has none",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Status.Data.UnsafeCommits && c.Spec.Acks() > 0 },
		summary: "a subscription with synchronous_commit = off, if there is one, degrades the cluster; set it to on, " +
			"or to false to accept the risk",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Status.Migration.Is(model.MigrationImport) },
		summary: "the cutover of the import revokes CONNECT on its source, apart from --keep-reader, and is refused " +
			"until all hosts are upgraded",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Spec.Standby.Streams() },
		summary: "a cutover with --await-shutdown keeps the source from starting again; any cutover needs " +
			"--allow-unfenced-source if that is impossible, and --allow-slot-loss if the source has logical slots",
	},
	{
		level:   2,
		summary: "an infrastructure role that is removed after the upgrade gets NOLOGIN",
	},
	{
		level:   2,
		summary: "a repository that is new to a cluster gets the default key, unless it has encryptionSecret: none",
	},
	{
		level:   2,
		summary: "viewers' tokens no longer read the text of logs; that takes an operator's",
	},
	{
		level:   2,
		summary: "viewers get statements without their constants, in pgview and in the list of pgctl undo",
	},
	{
		level:    2,
		concerns: func(c *model.Cluster) bool { return c.Spec.Instances > 1 },
		summary:  "readers avoid an instance that is damaged or whose indexes may be out of order, while another is fit",
	},
	{
		level: 2,
		summary: "without channel binding, as through a pooler, pgctl dsn and its REST route give strings that need " +
			"a CA file; strings in use keep working, and --no-verify or noVerify=true gives those",
	},
	{
		level: 2,
		summary: "a restored store sets no password back and gives a role no right back, until you set the password or " +
			"apply the manifest",
	},
	{
		level: 2,
		summary: "in a cluster that has disabled its pooler or removed its publications, their role gets NOLOGIN, and " +
			"the pooler's function for password hashes is dropped",
	},
	{
		level:    2,
		concerns: hasOutsideLink,
		summary: "the outside server must go on proving what it proves after the upgrade, such as SCRAM and TLS; " +
			"require_auth, channel_binding and sslmode in the secret can ask for less",
	},
	{
		level:    2,
		concerns: hasBucket,
		summary:  "archiving and backups use the daemon's proxy, if it has one, unless NO_PROXY names the service",
	},
	{
		level: 2,
		summary: "commands exit with 1 if their result is incomplete, and some have safer defaults; the changelog has " +
			"the steps for scripts",
	},
}

func hasDefaultRetention(c *model.Cluster) bool {
	return slices.ContainsFunc(model.RepositoryNames(), func(name model.RepositoryName) bool {
		b := c.Spec.Backup.Of(name)
		return b.Enabled() && b.Keep == 0 && b.KeepDays == 0
	})
}

func hasOutsideLink(c *model.Cluster) bool {
	isOutside := func(name string) bool { return c.Spec.NamesOutsideServer(model.SubscriptionField(name)) }
	return c.Spec.Standby.Streams() || c.Status.Migration.Is(model.MigrationImport) ||
		slices.ContainsFunc(c.Spec.SubscriptionNames(), isOutside)
}

func hasBucket(c *model.Cluster) bool {
	return slices.ContainsFunc(c.Repositories(), func(r model.ClusterRepository) bool {
		return strings.HasPrefix(r.Spec.Repository.URL, "s3://")
	})
}

func hasBackupKey(c *model.Cluster) bool {
	return slices.ContainsFunc(model.RepositoryNames(), func(name model.RepositoryName) bool {
		return c.Spec.Backup.Of(name).Repository.EncryptionSecret != ""
	})
}
