package top

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
)

// Report writes a sample as plain text, with the result of [Target.Poolers].
func Report(w io.Writer, s pgview.Sample, poolers []api.PoolerUse, view View) {
	fmt.Fprint(w, title(s), "\n", problems(s), summary(s, poolers), "\n")
	rows := [][]string{processColumns}
	for _, e := range view.entries(s.Processes) {
		rows = append(rows, e.cells())
	}
	fmt.Fprint(w, align(rows), pools(poolers), statistics(s.Postgres))
}

// align formats rows as a table.
func align(rows [][]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	_ = w.Flush() // a Builder does not fail
	return b.String()
}

func title(s pgview.Sample) string {
	state := string(s.Status)
	if p := s.Postgres; p != nil {
		state += ", " + p.Role + ", PostgreSQL " + p.Version
	}
	return printable(fmt.Sprintf("%s on %s at %s: %s", s.Instance, s.Host.Name,
		s.Time.Local().Format("2006-01-02 15:04:05 MST"), state))
}

// problems returns a line for each problem.
func problems(s pgview.Sample) (text string) {
	if s.Status == pgview.StatusUnresponsive {
		s.Problem += "; CPU, I/O and memory are current, the rest is the last known state"
	}
	for _, problem := range []string{s.Problem, s.HistoryProblem} {
		if problem != "" {
			text += "! " + printable(problem) + "\n"
		}
	}
	return text
}

// summary returns the lines about the host, the sessions, the poolers and the partitions.
func summary(s pgview.Sample, poolers []api.PoolerUse) string {
	cpu := absent
	if c := s.Host.CPU; c != nil {
		cpu = fmt.Sprintf("%.1f%% user, %.1f%% system, %.1f%% iowait, %.1f%% steal, %.1f%% idle of %d cores",
			c.User+c.Nice, c.System, c.IOWait, c.Steal, c.Idle, s.Host.Cores)
	}

	load := absent
	if l := s.Host.Load; len(l) == 3 {
		load = fmt.Sprintf("%.2f %.2f %.2f", l[0], l[1], l[2])
	}
	if p := s.Host.Pressure; p != nil {
		load += fmt.Sprintf("; pressure %s%% CPU, %s%% memory, %s%% I/O",
			show(p.CPU, decimal), show(p.Memory, decimal), show(p.IO, decimal))
	}

	memory := absent
	if m := s.Host.Memory; m != nil {
		memory = fmt.Sprintf("%s total, %s free, %s buffers, %s cached, %s dirty; %s committed of %s",
			show(m.Total, size), show(m.Free, size), show(m.Buffers, size), show(m.Cached, size), show(m.Dirty, size),
			show(m.Committed, size), show(m.CommitLimit, size))
	}

	sessions := absent
	if c := s.Connections; c != nil {
		sessions = fmt.Sprintf("%d active / %d of maximum %d; %d idle in transaction, %d blocked",
			c.Active, c.Total, c.Max, c.IdleInTransaction, c.Blocked)
	}

	lines := [][]string{{"CPU", cpu}, {"Load", load}, {"Memory", memory}, {"Sessions", sessions}}
	if p := s.Postgres; p != nil {
		rates := fmt.Sprintf("%s commits/s, %s rollbacks/s, %s/s WAL; %d million IDs until wraparound",
			show(p.Commits, decimal), show(p.Rollbacks, decimal), show(p.WAL, size), min(p.XIDsLeft, p.MultiXactsLeft)/1e6)
		if p.ReplayLagBytes != nil {
			rates += "; " + size(*p.ReplayLagBytes) + " to replay"
		}
		lines = append(lines, []string{"Activity", rates})
	}
	if len(poolers) > 0 {
		lines = append(lines, []string{"Poolers", poolerSummary(poolers)})
	}

	partitions := [][]string{
		{"PARTITION", "DEVICE", "AWAIT ms", "READ/s", "WRITE/s", "FREE", "TOTAL", "FULL IN", "SIZE", "PATH"},
	}
	for _, p := range s.Partitions {
		partitions = append(partitions, []string{
			printable(p.Type), orAbsent(p.Device), show(p.AwaitMs, decimal), show(p.Read, size), show(p.Write, size),
			show(p.Free, size), show(p.Total, size), show(p.UntilFullMs, age), show(p.Size, size), printable(p.Path),
		})
	}
	return align(lines) + section(partitions)
}

// section returns a table after an empty line, or "" if it has only a heading.
func section(rows [][]string) string {
	if len(rows) == 1 {
		return ""
	}
	return "\n" + align(rows)
}

// statistics returns the tables of standbys, slots, vacuums and statements.
func statistics(p *pgview.Statistics) string {
	if p == nil {
		return ""
	}

	standbys := [][]string{{"STANDBY", "STATE", "SYNC", "LAG", "LAG TIME"}}
	for _, r := range p.Replication {
		standbys = append(standbys, []string{
			orAbsent(r.Name), orAbsent(r.State), orAbsent(r.SyncState), show(r.LagBytes, size), show(r.LagMs, age),
		})
	}

	slots := [][]string{{"SLOT", "TYPE", "ACTIVE", "WAL STATUS", "RETAINED"}}
	for _, s := range p.Slots {
		slots = append(slots, []string{
			orAbsent(s.Name), orAbsent(s.Type), fmt.Sprint(s.Active), orAbsent(s.WALStatus), show(s.RetainedBytes, size),
		})
	}

	vacuums := [][]string{{"VACUUM PID", "DATABASE", "TABLE OID", "PHASE", "BLOCKS SCANNED"}}
	for _, v := range p.Vacuums {
		vacuums = append(vacuums, []string{
			fmt.Sprint(v.PID), orAbsent(v.Database), integer(v.RelationID), orAbsent(v.Phase),
			fmt.Sprintf("%d of %d", v.BlocksScanned, v.BlocksTotal),
		})
	}

	statements := [][]string{{"TIME ms/s", "CALLS/s", "DATABASE", "USER", "STATEMENT"}}
	for _, s := range p.Statements {
		statements = append(statements, []string{
			decimal(s.TimeMs), decimal(s.Calls), orAbsent(s.Database), orAbsent(s.User), printable(s.Query),
		})
	}
	return section(standbys) + section(slots) + section(vacuums) + section(statements)
}

// details returns everything about one process.
func details(e entry) string {
	return align([][]string{
		{"PID", fmt.Sprint(e.PID)},
		{"Type", orAbsent(e.Type)},
		{"Blocked by", orAbsent(strings.Join(e.blockers(), ", "))},
		{"State", orAbsent(e.State) + " (" + orAbsent(e.OSState) + ")"},
		{"Transaction age", show(e.TransactionAgeMs, age)},
		{"Query age", show(e.QueryAgeMs, age)},
		{"Database", orAbsent(e.Database)},
		{"User", orAbsent(e.User)},
		{"Application", orAbsent(e.Application)},
		{"Client", orAbsent(e.Client)},
	}) + "\n" + printable(e.Query)
}
