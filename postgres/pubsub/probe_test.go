package pubsub

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		l := newLink(t, version)
		published := l.from.CreateProbes()
		subscribed := l.to.CreateProbes()
		asOwner := "--username=" + pgtest.ProbeOwner
		l.declared = []string{
			"public.typed", "public.checked", "public.planned", "public.parted", "public.triggered", "public.ruled",
		}

		l.from.SQL("alter table parted replica identity full", asOwner)

		// PostgreSQL refuses to defer a trigger in a change that it applies as the table's owner.
		l.to.SQL("alter table triggered disable trigger on_commit; truncate "+strings.Join(l.declared, ", "), asOwner)
		start := len(subscribed())
		l.await("table public.parted needs consent", "code of clerk as "+reader, "subscriptions.sub.trustOwners")
		pgtest.CheckProbes(t, published())

		l.trustOwners = true
		l.await(active)
		l.from.SQL(pgtest.ProbeRows+"update planned set id = -id; delete from ruled; truncate triggered;"+pgtest.ProbeRows,
			asOwner)
		l.awaitSame("ruled")

		calls := func() int { return strings.Count(published()+subscribed(), "PROBE") }
		before := calls()
		l.trustOwners = false
		l.awaitFindings("", "")
		if len(l.comparison.verdicts) != len(l.declared) || calls() != before {
			t.Errorf("the comparison has made %d calls for %v", calls()-before, l.comparison.verdicts)
		}

		log := subscribed()[start:]
		if version.Major < switchesUserMajor {
			const rights = "select rolsuper, roleid::regrole from pg_roles r join pg_auth_members on member = r.oid " +
				"where rolname = '" + config.ApplyRole + "'"
			if got := l.to.SQL(rights); got != "f|"+pgtest.ProbeOwner {
				t.Errorf("%s has the rights %q", config.ApplyRole, got)
			}
			log = strings.ReplaceAll(log, " as "+config.ApplyRole, " as "+pgtest.ProbeOwner)
		}
		if places := pgtest.CheckProbes(t, log); !slices.Contains(places, "trigger") {
			t.Errorf("the subscriber has only run %q", places)
		}

		// The consent covers nothing else.
		pgtest.CheckProbes(t, strings.ReplaceAll(published(), "PROBE partition as "+reader, ""))
	})
}

func TestPartitionsWithoutCodeNeedNoConsent(t *testing.T) {
	l := newLink(t, pgtest.Oldest(t))
	l.both(`create role clerk; grant create on schema public to clerk; set role clerk;
		create function fresh() returns int language sql as 'select 1';
		create table sale (n int primary key default fresh() check (n > 0)) partition by range (n);
		create table sale_1 partition of sale default`)
	l.from.SQL("insert into sale values (1)")
	l.declared = []string{"public.sale"}
	l.await(active)
	l.awaitSame("sale")
}

func TestSecondOwnerNeedsConsent(t *testing.T) {
	if pgtest.Oldest(t).Major >= switchesUserMajor {
		t.Skip("requires PostgreSQL 15")
	}
	l := newLink(t, pgtest.Oldest(t))
	l.both(`create role clerk; create table item (n int primary key); alter table item owner to clerk;
		create table secret (n int primary key)`)
	l.from.SQL("insert into secret values (1)")
	l.declared = []string{"public.item"}
	l.await(active)

	const grant = `GRANT "postgres" TO pgctl_apply`
	l.declared = append(l.declared, "public.secret")
	l.await("table public.secret needs consent", "clerk, postgres", grant)
	if l.to.SQL("select pg_has_role('pgctl_apply', 'postgres', 'member')") != "f" {
		t.Error("the code of clerk can become a superuser")
	}

	l.to.SQL(grant)
	l.await(active)
	l.awaitSame("secret")
}
