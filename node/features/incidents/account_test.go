package incidents

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

func second(n int) time.Time { return time.Unix(1_800_000_000+int64(n), 0) }

type step func(*facts)

func event(at int, severity model.Severity, kind model.EventKind, instance, message string) step {
	return func(f *facts) {
		e := model.Event{At: second(at), Severity: severity, Kind: kind, Instance: instance, Message: message}
		f.events = append(f.events, e)
	}
}

func warning(at int, kind model.EventKind, instance, message string) step {
	return event(at, model.SeverityWarning, kind, instance, message)
}

func began(at int) step { return warning(at, model.EventOutageBegan, "", "commits are blocked") }

func ended(at int, ms int64) step {
	return func(f *facts) {
		e := model.Event{At: second(at), Kind: model.EventOutageEnded, Code: "commits-blocked", OutageMs: ms}
		f.events = append(f.events, e)
	}
}

func elected(f *facts) {
	warning(101, model.EventPrimarySteady, "shop-1", "")(f)
	f.records = append(f.records, model.TimelineRecord{
		At: second(100), Epoch: 2, Primary: "b", State: model.TimelineSteady, Switch: 0x30, Reason: "most WAL",
		Mode:      f.leadership.Mode,
		Durations: model.FailoverDurations{Detection: time.Second, Promotion: time.Second / 2},
	})
}

// These steps change the record that elected has added.
func forced(f *facts) { f.records[1].DataLossAccepted = true }
func clean(f *facts)  { f.records[1].CleanShutdown = true }
func unsafe(f *facts) { f.records[1].UnsafeCommits = true }

// lowered makes synchronous_commit lowered between two times.
func lowered(from, until int) step {
	return func(f *facts) {
		f.data = model.Data{UnsafeCommitsFrom: second(from), UnsafeCommitsUntil: second(until)}
	}
}

// with adds details to the event that s records.
func (s step) with(details model.EventDetails) step {
	return func(f *facts) {
		s(f)
		f.events[len(f.events)-1].Details = details
	}
}

// verdicts returns all that was decided about the incidents, without the texts that they quote.
func verdicts(f facts) (all []string) {
	for _, i := range f.incidents(defaultLimit) {
		all = append(all, fmt.Sprintln(i.Kind, i.Title, i.Loss, i.WaitMs, len(i.Actions), len(i.Tasks), len(i.Events)))
	}
	return all
}

func blankTexts(f *facts) {
	for n := range f.events {
		e := &f.events[n]
		e.Message = ""
		e.Details.Cause = ""
		e.Details.Reached = ""
	}
	for n := range f.records {
		f.records[n].Reason = ""
	}
}

func diverged(severity model.Severity, d model.DivergedWAL) step {
	d.Dir = "/kept"
	return event(5000, severity, model.EventWALDiverged, "shop-0", d.String()).with(model.EventDetails{DivergedWAL: &d})
}

func createdFrom(source string) step {
	return func(f *facts) {
		f.status.Name = "shop"
		warning(1, model.EventClusterBootstrap, "shop-0", "")(f)
		warning(2, model.EventBackupRestored, "shop-0", "restored").with(model.EventDetails{BackupOf: source})(f)
	}
}

// steadyFacts returns those of a cluster whose primary has always been shop-0.
func steadyFacts() facts {
	return facts{
		now:        second(9000),
		leadership: model.Leadership{Mode: model.Quorum, Phase: model.Steady, Serving: true},
		records:    []model.TimelineRecord{{At: second(0), Epoch: 1, Primary: "a", State: model.TimelineSteady}},
		instances:  []model.Instance{{Name: "shop-0", Incarnation: "a"}, {Name: "shop-1", Incarnation: "b"}},
		problems:   health.CoreProblems(),
	}
}

func TestAccounts(t *testing.T) {
	failed := warning(100, model.EventPrimaryFailed, "shop-0", "no heartbeat; starting an election").
		with(model.EventDetails{Cause: "no heartbeat"})
	resumed := warning(101, model.EventPrimaryResumed, "shop-0", "")
	crashed := warning(9, model.EventInstanceCrashed, "shop-0", "kill")
	warned := warning(5, model.EventCommitsUnprotected, "shop-0", "a failover can lose commits")
	warnedLater := warning(103, model.EventCommitsUnprotected, "shop-1", "a failover can lose commits")
	inherited := warnedLater.with(model.EventDetails{InheritedIn: 2})
	confirmed := event(110, model.SeverityInfo, model.EventRuleConfirmed, "shop-1", "1 of [shop-2 shop-0]").
		with(model.EventDetails{Standbys: []string{"shop-2", "shop-0"}})
	quorum := func(f *facts) { f.leadership.Mode = model.Quorum }
	lease := func(f *facts) { f.leadership.Mode = model.Lease }
	down := func(f *facts) {
		f.status.Health = api.LevelDown
		f.status.Problems = []api.Problem{{Message: "no quorum", Hint: "start a server"}}
	}
	fork := model.DivergedWAL{From: 0x30}
	elsewhere := model.DivergedWAL{From: 0x40}
	partial := model.DivergedWAL{From: 0x30, Partial: true}
	full := event(100, model.SeverityError, model.EventDiskFull, "shop-0", "no space")
	asked := warning(100, model.EventSwitchoverStarted, "shop-0", "asked")
	discarded := warning(100, model.EventUnloggedDiscarded, "shop-0", "filled")
	wereEmpty := warning(100, model.EventUnloggedEmpty, "shop-0", "")
	emptied := func(at int) step { return warning(at, model.EventUnloggedEmptied, "shop-1", "all") }
	opened := func(unlogged model.Presence) step {
		return func(f *facts) {
			f.live = []api.LiveStatus{{Role: api.RolePrimary, Open: true}}
			f.live[0].UnloggedTables = unlogged
		}
	}
	forgotten := func(f *facts) { f.events = nil }

	for name, c := range map[string]struct {
		steps []step
		want  string // a line of title/cause/wait/loss/actions/tasks for each incident
	}{
		"failover": {
			[]step{failed, elected}, `failover from shop-0 to shop-1/no heartbeat/.*1.5s/none/.*promoted shop-1.*/`,
		},
		"metered failover": {[]step{failed, elected, began(104), ended(109, 9000)}, `failover.*/no heartbeat/.*9.0s/.*`},
		"lease":            {[]step{lease, failed, elected}, `.*/unknown/.*`},
		"rejoined":         {[]step{failed, elected, confirmed}, `.*brought shop-0 back as a standby/`},
		"lease back then":  {[]step{lease, failed, elected, quorum}, `.*/unknown/.*`},
		"lease since":      {[]step{failed, elected, lease}, `.*/none/.*`},
		"another fork":     {[]step{failed, elected, diverged(model.SeverityWarning, elsewhere)}, `.*/none/.*`},
		"late commits":     {[]step{lease, failed, elected, diverged(model.SeverityWarning, fork)}, `.*/possible/.*`},
		"no late commits":  {[]step{lease, failed, elected, diverged(model.SeverityInfo, fork)}, `.*/none/.*`},
		"partly examined":  {[]step{lease, failed, elected, diverged(model.SeverityInfo, partial)}, `.*/unknown/.*`},
		"forced":           {[]step{failed, elected, forced}, `.*/possible/.*`},
		"unprotected":      {[]step{warned, failed, elected, unsafe}, `.*/possible/.*`},
		"unsafe crash":     {[]step{crashed, ended(12, 3000), lowered(1, 500)}, `crash.*/possible/.*`},
		"reset earlier":    {[]step{crashed, ended(12, 3000), lowered(1, 2)}, `crash.*/none/.*`},
		"lowered later":    {[]step{crashed, ended(12, 3000), lowered(400, 500)}, `crash.*/none/.*`},
		"warning is gone":  {[]step{failed, elected, unsafe}, `.*/possible/.*`},
		"never flushed":    {[]step{failed, elected, unsafe, diverged(model.SeverityInfo, fork)}, `.*/possible/.*`},
		"set just before":  {[]step{failed, elected, inherited}, `.*/possible/.*`},
		"set afterwards":   {[]step{failed, elected, warnedLater}, `.*/none/.*`},
		"old warning":      {[]step{warned, failed, elected}, `.*/none/.*`},
		"canceled":         {[]step{warning(90, model.EventCommitsCancelled, "", ""), failed, elected}, `.*/possible/.*`},
		"events are gone":  {[]step{elected, func(f *facts) { f.events = nil }}, `failover.*/unknown: .*1.5s/unknown/.*`},
		"false alarm":      {[]step{failed, resumed}, `outage .*/none/.*kept shop-0.*`},
		"crash":            {[]step{crashed}, `crash.*/kill/.*not measured.*`},
		"crash of standby": {[]step{warning(9, model.EventInstanceCrashed, "shop-1", "kill")}, ``},
		"full disk":        {[]step{full, began(105), ended(161, 60_000)}, `outage .*/no space/.*1m0s/none/refused.*`},
		"short outage":     {[]step{ended(50, 3000)}, `outage .*/Too few standbys.*3.0s/none//`},
		"end is missing":   {[]step{began(20), ended(500, 3000)}, `.*at least 5.0s.*/unknown//\n.*3.0s/none//`},
		"going on":         {[]step{began(8945), down}, `outage/commits are blocked/.*1m0s/unknown//.*start a server`},
		"without a quorum": {[]step{failed, elected, down}, `failover.*/\noutage/no quorum/.*not recorded/unknown/.*`},
		"restored":         {[]step{failed, warning(300, model.EventRestoreReplaced, "", "")}, `.*/unknown/.*`},
		"recovered":        {[]step{createdFrom("shop"), failed, elected}, `recovery .*/possible/.*\nfailover.*`},
		"cloned":           {[]step{createdFrom("other")}, ``},
		"in place":         {[]step{warning(0, model.EventRestoreRequested, "", ""), createdFrom("shop")}, ``},
		"unlogged":         {[]step{failed, elected, emptied(102)}, `failover.*/possible/.*`},
		"unlogged crash":   {[]step{crashed, emptied(11)}, `crash.*/possible/.*`},
		"unlogged rows":    {[]step{asked, discarded, elected, clean}, `switchover.*/possible/.*`},
		"unlogged, empty":  {[]step{asked, wereEmpty, elected, clean, emptied(102)}, `switchover.*/none/.*`},
		"unlogged, failed": {[]step{asked, wereEmpty, elected, emptied(102)}, `failover.*/possible/.*`},
		"no examination":   {[]step{asked, elected, clean, emptied(102)}, `switchover.*/possible/.*`},
		"not examined yet": {[]step{failed, elected, opened("")}, `failover.*/unknown/.*`},
		"no unlogged":      {[]step{failed, elected, opened(model.PresenceNone)}, `failover.*/none/.*`},
		"unlogged, old":    {[]step{elected, clean, forgotten, opened(model.PresenceSome)}, `switchover.*/unknown/.*`},
		"restart in place": {
			[]step{event(50, model.SeverityInfo, model.EventInstanceRestart, "shop-0", "minor upgrade"), ended(54, 2800)},
			`planned restart of shop-0/minor upgrade/.*2.8s/none/restarted shop-0 in place/`,
		},
		"restart of a standby": {[]step{event(50, model.SeverityInfo, model.EventInstanceRestart, "shop-1", "")}, ``},
		"switchover": {
			[]step{lease, warning(100, model.EventSwitchoverStarted, "shop-0", "asked"), elected, clean},
			`switchover from shop-0 to shop-1/asked/.*/none/.*`,
		},
	} {
		f := steadyFacts()
		for _, apply := range c.steps {
			apply(&f)
		}

		var lines []string
		for _, i := range f.incidents(defaultLimit) {
			lines = append(lines, fmt.Sprintf("%s/%s/%s/%s/%s/%s",
				i.Title, i.Cause, i.Wait, i.Loss, strings.Join(i.Actions, ","), strings.Join(i.Tasks, ",")))
		}
		if got := strings.Join(lines, "\n"); !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, c.want)
		}

		want := verdicts(f)
		blankTexts(&f)
		if got := verdicts(f); !slices.Equal(got, want) {
			t.Errorf("%s: without messages and reasons, got %q, want %q", name, got, want)
		}
	}
}
