package logical

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// In these, $t and $u are tables, $c is a column and $n is a number. Many fail, depending on the earlier ones.
var (
	randomWrites = []string{
		"insert into $t (id) values ($n)", "insert into whole (id) values ($n)", "update $t set v = v + 1",
		"update $t set $c = $n", "delete from $t where id = $n", "update whole set id = id + 1 where id = $n",
	}
	randomDDL = []string{
		"create table $t (id int primary key, v int default 0)", "create table $t (id int not null unique, v int default 0)",
		"create table $t partition of whole for values in ($n)", "drop table $t cascade", "truncate $t cascade",
		"alter table whole attach partition $t default", "alter table whole detach partition $t",
		"alter table $t add $c int", "alter table $t drop $c cascade", "alter table $t rename to $u",
		"alter table $t alter v type bigint using v * 2", "alter table $t add foreign key (id) references $u (id) not valid",
		"create index on $t (v)", "create view view_$u as select id from $t", "grant select on $t to reader",
		"revoke all on $t from reader", "alter table $t add check (id <> $n)", "alter table $t drop constraint $t_id_check",
		"alter table $t drop constraint $t_pkey", "alter table $t add primary key (id)",
	}
)

// churn runs random statements on From, with a pause after each, until the returned function is called.
func (l *testLink) churn(random *rand.Rand, statements []string, pause time.Duration) (stop func()) {
	conn, err := l.From.Login.Connect(l.t.Context(), l.From.Addresses[0], "app")
	l.must(err)
	running, cancel := context.WithCancel(l.t.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		defer conn.Close(l.t.Context())
		for clock.Sleep(running, pause) == nil {
			names := strings.NewReplacer("$t", fmt.Sprint("t", random.IntN(6)), "$u", fmt.Sprint("t", random.IntN(6)),
				"$c", fmt.Sprint("c", random.IntN(2)), "$n", fmt.Sprint(random.IntN(20)))
			sql := names.Replace(statements[random.IntN(len(statements))])
			_, _ = conn.Exec(l.t.Context(), "set search_path = public; set log_min_messages = panic;"+sql)
		}
	})

	return func() {
		cancel()
		worker.Wait()
	}
}

// Passes are interrupted at random while the schema changes. Once it rests, a cutover needs no new copy.
func TestRandomDDL(t *testing.T) {
	testscope.RareCase(t)
	l := newMirror(t, pgtest.Newest(t), "create table whole (id int primary key, v int default 0) partition by list (id)")
	l.copy(false)

	random := rand.New(rand.NewPCG(proptest.Seed(), 0))
	fork := func() *rand.Rand { return rand.New(rand.NewPCG(random.Uint64(), 0)) }
	for round := range 6 {
		stopWrites := l.churn(fork(), randomWrites, 3*time.Millisecond)
		stopDDL := l.churn(fork(), randomDDL, 50*time.Millisecond)
		for range 6 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.Int64N(int64(1500*time.Millisecond))))
			_, _ = l.run(ctx, Pass{Purpose: FollowDDL}) // it may be overtaken by more DDL
			<-ctx.Done()
			cancel()
		}

		stopDDL()
		l.wantNoDifferences(fmt.Sprint("round ", round))
		stopWrites()
		l.turn("")
		l.wantSame(fmt.Sprint("round ", round))
	}
}
