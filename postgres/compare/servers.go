package compare

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// Pair has the names of a database on A and on B.
type Pair [2]string

// ParsePair reads NAME, or NAME-ON-A=NAME-ON-B.
func ParsePair(text string) Pair {
	a, b, _ := strings.Cut(text, "=")
	return Pair{a, cmp.Or(b, a)}
}

// String is the inverse of ParsePair.
func (p Pair) String() string { return strings.Join(slices.Compact(p[:]), "=") }

// Options configures [Servers].
type Options struct {
	// Databases limits the comparison to these, without the roles and the servers' settings. If it is empty and the
	// sides name two different databases, it is that pair.
	Databases []Pair
	// SchemaOnly skips rows, the values of sequences, and large objects.
	SchemaOnly bool
	// Progress is called before each step. It is required.
	Progress func(step string)
}

// Verdict sums up a comparison.
type Verdict string

// The verdicts.
const (
	Same       Verdict = "same"
	Different  Verdict = "different"
	Incomplete Verdict = "incomplete" // something could not be read, whether or not the rest differs
)

// Report is the result of [Servers].
type Report struct {
	A       string  `json:"a"`
	B       string  `json:"b"`
	Verdict Verdict `json:"verdict"`

	Databases []string `json:"databases"` // whose contents were compared; see Pair.String
	Tables    int      `json:"tables"`    // whose rows were compared
	Rows      int64    `json:"rows"`      // of those, on A

	// Differences also has what could not be read, with an Error. Databases have their names on A.
	Differences []model.Difference `json:"differences"`
}

// run is the state of [Servers].
type run struct {
	Options
	sides  [2]Side
	report Report
}

// Servers compares two servers, with one session on each. It keeps no snapshot, and reads each table on both sides at
// the same time. What it cannot read is in the report. It fails with model.CodeUnavailable if it cannot list the
// databases, and with the error of ctx, after canceling its statements.
func Servers(ctx context.Context, a, b Side, o Options) (Report, error) {
	r := run{Options: o, sides: [2]Side{a, b}}
	r.report = Report{A: a.Name, B: b.Name, Verdict: Same, Databases: []string{}, Differences: []model.Difference{}}

	named := Pair{a.Config.Database, b.Config.Database}
	if len(o.Databases) == 0 && named[0] != named[1] && !slices.Contains(named[:], "") {
		r.Databases = []Pair{named}
	}

	databases := r.Databases
	if len(databases) == 0 {
		var err error
		databases, err = r.compareShared(ctx, Pair{cmp.Or(named[0], "postgres"), cmp.Or(named[1], "postgres")})
		if err != nil && ctx.Err() == nil {
			return Report{}, model.Errorf(model.CodeUnavailable, "the roles, databases and settings %w", err)
		}
	}

	for _, names := range databases {
		if err := r.compareDatabase(ctx, names); err != nil {
			r.fail(model.Difference{Kind: KindDatabase, Object: names[0]}, err)
		}
	}
	return r.report, ctx.Err()
}

func (r *run) add(differences ...model.Difference) {
	r.report.Differences = append(r.report.Differences, differences...)
	if len(differences) > 0 && r.report.Verdict == Same {
		r.report.Verdict = Different
	}
}

// fail records that an object could not be compared.
func (r *run) fail(object model.Difference, err error) {
	object.Error = err.Error()
	r.add(object)
	r.report.Verdict = Incomplete
}

// compareShared compares what belongs to no database, and returns the databases that both sides have.
func (r *run) compareShared(ctx context.Context, entry Pair) (common []Pair, err error) {
	r.Progress("comparing roles and settings")
	if err := r.compareSettings(ctx, entry); err != nil {
		return nil, err
	}

	s, err := open(ctx, r.sides, entry, session.Comparison(application))
	if err != nil {
		return nil, err
	}
	defer s.close()

	shared, err := s.readCatalogs(ctx, ReadShared)
	if err != nil {
		return nil, err
	}
	r.add(Catalogs(shared[0], shared[1])...)
	for n, c := range shared {
		if !c.Superuser {
			r.fail(model.Difference{Kind: KindRole, Object: "*"}, unreadable(n, "only a superuser sees passwords"))
		}
	}

	names, err := readBoth(ctx, s, listDatabases)
	for _, name := range names[0] {
		if slices.Contains(names[1], name) {
			common = append(common, Pair{name, name})
		}
	}
	return common, err
}

func listDatabases(ctx context.Context, conn *pgx.Conn) (names []string, err error) {
	err = conn.QueryRow(ctx, "select array(select datname::text from pg_database where "+userDatabaseSQL+" order by 1)").
		Scan(&names)
	return names, err
}

func (r *run) compareSettings(ctx context.Context, entry Pair) error {
	s, err := open(ctx, r.sides, entry, session.Unchanged(application))
	if err != nil {
		return err
	}
	defer s.close()

	both, err := readBoth(ctx, s, ReadSettings)
	if err != nil {
		return err
	}
	isReported := func(s Setting) bool { return s.Class != Local }
	r.add(both[0].Differences(both[1], isReported)...)

	for n, settings := range both {
		if !settings.Complete {
			r.fail(model.Difference{Kind: KindSetting, Object: "*"}, unreadable(n, "only a superuser sees all settings"))
		}
		for _, setting := range settings.Sorted() {
			if setting.Unknown && isReported(setting) {
				r.fail(model.Difference{Kind: KindSetting, Object: setting.Name},
					unreadable(n, "the session's role or database overrides it"))
			}
		}
	}
	return nil
}
