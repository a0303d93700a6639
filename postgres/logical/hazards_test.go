package logical

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

func (l *testLink) namesOfDifferences() (names []string) {
	for _, d := range l.rehearse().Differences {
		names = append(names, d.Name())
	}
	return names
}

func TestWhatWouldFailHoldsTheCutover(t *testing.T) {
	l := newLink(t, pgtest.Oldest(t), "app", plainSchema)
	l.from.as("postgres", "create role batch login password 'unreadable'; create role team")
	l.from.as("app", "select pg_create_logical_replication_slot('consumer', 'pgoutput')")
	l.copy(false)

	if got, want := l.namesOfDifferences(), []string{"batch", "consumer"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := l.cutOver(CutoverOptions{Fenced: true}, func() {}); err == nil {
		t.Error("the cutover is not refused")
	}

	l.to.as("postgres", "alter role batch password 'new'")
	_, err := l.cutOver(CutoverOptions{Fenced: true, Accept: []string{"consumer"}}, func() {})
	l.must(err)
}

func TestCronJobsHoldTheCutover(t *testing.T) {
	version := pgtest.WithExtensions(t, 17, "pg_cron")
	l := newLinkTo(t, version, version, "postgres", "")
	configure := func(s testServer, sql string) {
		s.SQL(sql)
		s.Stop()
		s.Start()
	}
	for _, s := range []testServer{l.from, l.to} {
		configure(s, "alter system set shared_preload_libraries = pg_cron")
		configure(s, "alter system set cron.database_name = app")
	}
	l.from.SQL("create extension pg_cron", "--dbname=app")
	l.copy(false)
	if got := l.namesOfDifferences(); len(got) > 0 {
		t.Errorf("without a job, got %q", got)
	}

	l.from.SQL("select cron.schedule('0 0 1 1 *', 'select 1')", "--dbname=app")
	if got := l.namesOfDifferences(); !slices.Equal(got, []string{cronWorkers}) {
		t.Errorf("with a job, got %q", got)
	}

	configure(l.to, "alter system set "+cronWorkers+" = on")
	l.follow()
	if got := l.namesOfDifferences(); len(got) > 0 {
		t.Errorf("with background workers, got %q", got)
	}
}
