package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
)

// An index that only a standby uses is never called unused: not after a switchover, and not while that standby is down
// or has lost its statistics.
func TestAdvice(t *testing.T) {
	mainPath(t, "monitoring")

	const name = "advised"
	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)
	on := func(instance string) string {
		sockets, port := socketOf(t, name, instance)
		return "host=" + sockets + " port=" + port + " user=pgctl dbname=app"
	}
	await := func(unused int, reason string) {
		t.Helper()
		eventually(t, fmt.Sprintf("%d indexes are unused, and %q", unused, reason), func() (bool, string) {
			out := getJSON[api.ClusterAdvice](t, "cluster", "advise", name)
			if strings.Contains(toJSON(out.Advice), "for_reports") {
				t.Fatalf("false advice: %s", toJSON(out))
			}
			return strings.Count(toJSON(out.Advice), "unused-index") == unused &&
				strings.Contains(toJSON(out.Unchecked), reason), toJSON(out)
		})
	}
	execAt(t, on(name+"-0"), `create table orders (id serial, a int, b int, c int);
		insert into orders (a, b) select n, n from generate_series(1, 50000) n; select setval('orders_id_seq', 2000000000);
		create index for_reports on orders (a) with (fillfactor = 10); create index idle on orders (b) with (fillfactor = 10);
		create index one on orders (c); create index "<b>two" on orders (c); analyze orders`)
	waitForResult(t, on(name+"-2"), "select count(*) from orders where a = 7", "1")
	waitForResult(t, on(name+"-2"), "select pg_stat_get_numscans('for_reports'::regclass) > 0", "true")
	await(0, "less than 14 days ago")
	mustRun(t, "system", "setting", "set", "advice.unused_after", "1s")
	await(1, "less than 12 hours of history")
	out := mustRun(t, "cluster", "advise")
	t.Log(out)
	wantOutput(t, out, "advised, database app: index public.idle is unused on every instance",
		"advised-2 has counted no scan", `DROP INDEX CONCURRENTLY public."<b>two";`, "ALTER COLUMN id TYPE bigint;")
	wantOutput(t, mustFail(t, "", "cluster", "advise", name, "--token-file", createToken(t, "other", "--team", "other")),
		"no cluster")

	t.Run("console", func(t *testing.T) {
		c := console{browser.Start(t), t}
		c.Open(startCLI(t, "ui", name, "--no-browser")())
		c.activate("nav a", "Advice")
		c.Await(`find("h2", "public.idle is unused") && find("pre", "<b>two") && find("td", "12 hours of history")`)
		c.Screenshot("advice")
		execAt(t, on(name+"-0"), `drop index "<b>two"`)
		c.activate("button", "Check again")
		c.Await(`find("pre", "public.idle") && !find("pre", "<b>two")`)
	})

	mustRun(t, "switchover", name, "--to", name+"-1", "--yes")
	waitHealthy(t, name, 2)
	await(1, "")
	host := hostOf(t, name, name+"-2")
	killHost(t, host)
	await(0, "unused indexes in database app\",\"reason\":\"advised-2: ")
	mustRun(t, "system", "setting", "set", "advice.unused_after", "1h")
	mustRun(t, "dev", "start", host)
	waitHealthy(t, name, 2)
	await(0, "less than 60 minutes ago")

	apply(t, manifest(name, 2))
	waitHealthy(t, name, 1)
	waitForEventKind(t, model.EventInstanceRemoving, name+"-2")
}
