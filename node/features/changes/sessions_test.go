package changes

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
)

func TestStatementPattern(t *testing.T) {
	pattern := statementPattern(api.DataChange{Kind: api.DropTable, Object: "public.orders"})
	for statement, want := range map[string]bool{
		"DROP TABLE orders;": true, `begin; drop table if exists a, public."orders" cascade`: true,
		"drop table orders_old": false, "drop table old_orders": false, "drop table a; select from orders": false,
		"truncate orders": false,
	} {
		if pattern.MatchString(statement) != want {
			t.Errorf("%q matches: %v", statement, !want)
		}
	}
	if statementPattern(api.DataChange{Kind: api.DeleteRows, Unnamed: "file 16400"}) != nil {
		t.Error("a change without a name has a pattern")
	}
}

func TestSessionMustFit(t *testing.T) {
	c := api.DataChange{Kind: api.DeleteRows, Database: "shop", Object: "public.t", Time: time.Unix(1000, 0)}
	entry := func(ms int, session, message string) api.LogEntry {
		return api.LogEntry{Time: c.Time.Add(time.Duration(ms) * time.Millisecond), Session: session, Message: message}
	}
	got := fromLog(c, statementPattern(c), []api.LogEntry{
		entry(-900, "early@shop psql", "statement: delete from t where false"),
		entry(-5, "ann@example.com@shop my app", "execute <unnamed>: delete from t"),
		entry(-2, "other@test psql", "statement: delete from t"),
		entry(1, "late@shop psql", "statement: delete from t"),
	})
	if want := (api.ChangeSession{
		User: "ann@example.com", Application: "my app", Statement: "delete from t", Source: "log",
	}); got == nil || *got != want {
		t.Errorf("from the log: %+v", got)
	}
	p := pgview.Process{Database: "shop", User: "ann", Client: "10.0.0.1", Query: "delete from t"}
	if got := fromSample(c, statementPattern(c), pgview.Sample{Processes: []pgview.Process{p}}); got == nil ||
		got.Client != p.Client {
		t.Errorf("from pgview: %+v", got)
	}
	if got := fromSample(c, statementPattern(c), pgview.Sample{Processes: []pgview.Process{p, p}}); got != nil {
		t.Errorf("of two fitting sessions, %+v was chosen", got)
	}
}
