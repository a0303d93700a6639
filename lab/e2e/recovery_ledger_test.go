package e2e

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/oracle"
)

// ledger is the client of the recovery test. It records each change that it makes, with its times.
type ledger struct {
	mu      sync.Mutex // held during a change, so that the history is never behind the data
	history oracle.History
	dsn     string // empty while it must not connect
	conn    *pgx.Conn
	rows    int
	acked   []int // the rows that the consumer must get
	noSpace error // of the last write that has met a full disk
}

func (l *ledger) with(f func(*oracle.History)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.history)
}

func (l *ledger) target() (dsn string) {
	l.with(func(*oracle.History) { dsn = l.dsn })
	return dsn
}

// connectTo sets the DSN of the next connection.
func (l *ledger) connectTo(dsn string, hangUp bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dsn = dsn
	if hangUp {
		l.hangUp()
	}
}

func (l *ledger) hangUp() {
	if l.conn != nil {
		_ = l.conn.Close(context.Background()) // it may be broken
		l.conn = nil
	}
}

// exec runs a statement. The caller holds l.mu.
func (l *ledger) exec(timeout time.Duration, sql string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if l.conn == nil && l.dsn == "" {
		return errors.New("the data is being replaced")
	}
	if l.conn == nil {
		l.conn, err = pgx.Connect(ctx, l.dsn)
		if err != nil {
			return err
		}
		_, err = l.conn.Exec(ctx, "create table if not exists entry (n int primary key)")
	}
	if err == nil {
		_, err = l.conn.Exec(ctx, sql)
	}
	if err != nil {
		l.hangUp()
	}
	return err
}

// write inserts a row.
func (l *ledger) write() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rows++
	c := oracle.Change{Fact: fmt.Sprint("row ", l.rows), Begun: time.Now()}
	err := l.exec(2*time.Second, fmt.Sprintf("insert into entry values (%d)", l.rows))
	if err == nil {
		c.Acked = time.Now()
		l.acked = append(l.acked, l.rows)
	} else if strings.Contains(err.Error(), "No space left on device") {
		l.noSpace = err
	}
	l.history.Record(c)
	return err
}

// insist writes until a row is acknowledged.
func (l *ledger) insist(timeout time.Duration) error {
	return harness.Poll(context.Background(), timeout, "a commit", func(context.Context) error { return l.write() })
}

// keepWriting writes in the background until stop is called.
func (l *ledger) keepWriting() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for harness.Sleep(ctx, 20*time.Millisecond) == nil {
			if l.write() != nil {
				_ = harness.Sleep(ctx, 200*time.Millisecond) // the loop checks ctx
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func (r *recoveryRound) mustWrite() {
	r.t.Helper()
	if err := r.ledger.insist(waitTimeout); err != nil {
		r.t.Fatal(err)
	}
}

// sql repeats a statement until it has taken effect, and records what it does to a fact, if it names one.
func (r *recoveryRound) sql(c oracle.Change, format string, args ...any) {
	r.t.Helper()
	sql := fmt.Sprintf(format, args...)
	l := &r.ledger
	c.Begun = time.Now()
	eventually(r.t, sql, func() (done bool, detail string) {
		l.with(func(h *oracle.History) {
			err := l.exec(waitTimeout, sql)
			var refusal *pgconn.PgError
			done = err == nil || (errors.As(err, &refusal) && strings.HasSuffix(refusal.Message, "already exists"))
			c.Acked = time.Now()
			detail = fmt.Sprint(err)
			if done && c.Fact != "" {
				h.Record(c)
			}
		})
		return done, detail
	})
}

// observe returns the facts in a cluster. It fails unless all databases and tables can be read.
func (r *recoveryRound) observe(cluster string) (facts []string) {
	r.t.Helper()
	var sockets []string
	for _, host := range playgroundHosts {
		sockets = append(sockets, testbed.dir+"/"+host+"/run")
	}
	dsn := fmt.Sprintf("host=%s port=%d user=pgctl target_session_attrs=read-write dbname=",
		strings.Join(sockets, ","), getJSON[api.ClusterDetail](r.t, "show", cluster).Cluster.Status.Port)
	err := harness.Poll(r.t.Context(), waitTimeout/2, "its data", func(ctx context.Context) (err error) {
		facts, err = r.factsAt(ctx, dsn)
		return err
	})
	if err != nil {
		r.t.Fatalf("UNUSABLE DATA in %s: %v", cluster, err)
	}
	return facts
}

// factsAt returns the facts in an instance. dsn ends where the name of a database follows.
func (r *recoveryRound) factsAt(ctx context.Context, dsn string) ([]string, error) {
	facts, err := readFacts(ctx, dsn, nil)
	if err != nil && strings.Contains(err.Error(), "invalid database") {
		return readFacts(ctx, dsn, r.reportedInvalid())
	}
	return facts, err
}

// reportedInvalid returns the databases that a restore of this round has reported as invalid, because their backup
// ended during DROP DATABASE.
func (r *recoveryRound) reportedInvalid() (names []string) {
	out, _ := runCLI("", "operation", "list")
	for line := range strings.Lines(out) {
		for _, m := range regexp.MustCompile(`database (\w+) is invalid`).FindAllStringSubmatch(line, -1) {
			if strings.Contains(line, " "+r.name) {
				r.logf("a restore has reported that %s", m[0])
				names = append(names, m[1])
			}
		}
	}
	return names
}

// namesIn returns the rest of the facts that begin with prefix.
func namesIn(facts []string, prefix string) (names []string) {
	for _, fact := range facts {
		if name, ok := strings.CutPrefix(fact, prefix); ok {
			names = append(names, name)
		}
	}
	return names
}

// readFacts counts a database as dropped if it is invalid and among excused.
func readFacts(ctx context.Context, dsn string, excused []string) (facts []string, err error) {
	read := func(database, sql string) []string {
		if err != nil {
			return nil
		}
		var conn *pgx.Conn
		conn, err = pgx.Connect(ctx, dsn+database)
		if err != nil {
			return nil
		}
		defer conn.Close(ctx)
		rows, _ := conn.Query(ctx, sql) // CollectRows returns the error
		var values []string
		values, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return values
	}
	for _, name := range read("app", `select datname::text from pg_database where datname ~ '^d\d'
		and not (datconnlimit = -2 and datname = any ('{`+strings.Join(excused, ",")+`}'))`) {
		facts = append(facts, read(name, "select 'database ' || current_database() from pg_class limit 1")...)
	}
	facts = append(facts, read("app", `select 'tablespace ' || spcname from pg_tablespace where spcname ~ '^s\d'`)...)
	for _, table := range read("app", "select tablename::text from pg_tables where schemaname = 'public'") {
		if table == "entry" {
			facts = append(facts, read("app", "select 'row ' || n from entry")...)
		} else if strings.HasPrefix(table, summedPrefix) {
			facts = append(facts, read("app", "select 'table "+table+" sums to ' || coalesce(sum(n), 0) from "+table)...)
		} else if table != "filler" && table != "bulk" {
			facts = append(facts, read("app", "select fact from "+table)...)
		}
	}
	return facts, err
}
