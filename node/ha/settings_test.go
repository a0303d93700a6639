package ha_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/ha"
)

// settings maps the keys of a command to setters. A flag is set with "true" and cleared with "".
type settings map[string]func(value string)

func (s *script) set(words []string, known settings) {
	s.t.Helper()
	for _, word := range words {
		key, value, has := strings.Cut(word, "=")
		if !has {
			value = "true"
		}
		if plain, off := strings.CutPrefix(key, "-"); off {
			key, value = plain, ""
		}
		if known[key] == nil {
			s.fatal("unknown setting %q", key)
		}
		known[key](value)
	}
}

func specSettings(d *ha.Spec) settings {
	return settings{
		"acks":      count(&d.Acks),
		"instances": count(&d.Instances),
		"strict":    boolean(&d.Strict),
		"floor":     boolean(&d.Floor),
		"crossdc":   boolean(&d.CrossDataCenter),
		"fencing":   boolean(&d.ReadFencing),
		"mode":      func(v string) { d.Mode = model.Mode(v) },
		"lag":       func(v string) { d.MaximumLag = int64(number(v)) },
	}
}

func leadershipSettings(l *model.Leadership) settings {
	return settings{
		"epoch":       func(v string) { l.Epoch = model.Epoch(number(v)) },
		"steady":      func(v string) { l.SteadyEpoch = model.Epoch(number(v)) },
		"phase":       func(v string) { l.Phase = model.Phase(v) },
		"primary":     func(v string) { l.Primary = incarnation(v) },
		"ruleprimary": func(v string) { l.Rule.Primary = incarnation(v) },
		"rule": func(v string) {
			v1 := l.Rule
			l.Rule = rule(v)
			l.Rule.Primary, l.Rule.Lost, l.Rule.Version = v1.Primary, v1.Lost, v1.Version
		},
		"lost":     func(v string) { l.Rule.Lost = incarnations(v) },
		"version":  func(v string) { l.Rule.Version = uint64(number(v)) },
		"next":     func(v string) { r := rule(v); l.NextRule = &r },
		"joint":    func(v string) { r := rule(v); l.Joint = &r },
		"mode":     func(v string) { l.Mode = model.Mode(v) },
		"nextmode": func(v string) { l.NextMode = model.Mode(v) },
		"system":   text(&l.SystemID),
		"paused":   boolean(&l.Paused),
		"fencing":  boolean(&l.ReadFencing),
		"serving":  boolean(&l.Serving),
		"cold":     func(v string) { l.ColdStart = model.ColdStart(v) },
		"chosenat": func(v string) { l.ChosenAt = position(v) },
	}
}

func switchoverSettings(p *model.Switchover) settings {
	return settings{
		"from":     func(v string) { p.From = incarnation(v) },
		"to":       func(v string) { p.To = incarnation(v) },
		"within":   wait(&p.Timeout),
		"stopped":  func(v string) { p.StoppedAt = position(v) },
		"prepared": boolean(&p.Prepared),
		"released": boolean(&p.Released),
		"lossy":    boolean(&p.Lossy),
	}
}

func memberSettings(m *ha.Member, primary model.Incarnation, epoch model.Epoch) settings {
	r := &m.Report
	known := settings{
		"age":         func(v string) { m.Age, m.HostStatus = duration(v), lostHost(duration(v)) },
		"host":        func(v string) { m.HostStatus = ha.HostStatus{State: model.HostState(v), Age: m.Age} },
		"silence":     wait(&m.HostStatus.Silence),
		"checkers":    func(v string) { m.HostStatus.Checkers = hostNames(v) },
		"failingover": boolean(&m.HostStatus.FailingOver),
		"overloaded":  boolean(&r.Overloaded),
		"starved":     wait(&r.StarvedFor),
		"streaming":   wait(&m.StreamingFor),
		"stalled":     wait(&m.StalledFor),
		"idle":        wait(&m.IdleFor),
		"removals":    count(&m.Removals),
		"leaving":     boolean(&m.Leaving),
		"dc":          text(&m.DataCenter),
		"port":        text(&r.PortError),
		"damaged":     boolean(&m.Damaged),
		"slots": func(v string) {
			r.LogicalSlots = nil
			for name := range strings.SplitSeq(v, ",") {
				r.LogicalSlots = append(r.LogicalSlots, model.SlotReport{Name: name, State: model.SlotUsable})
			}
		},
		"misplaced":         boolean(&m.Misplaced),
		"seniority":         count(&m.Seniority),
		"primaries":         count(&m.Primaries),
		"highwater":         func(v string) { m.HighWater = position(v) },
		"incarnation":       func(v string) { r.Incarnation = incarnation(v) },
		"system":            text(&r.SystemID),
		"state":             func(v string) { r.State = ha.State(v) },
		"failed":            text(&r.Failure),
		"lost":              text(&r.IncarnationLost),
		"detail":            text(&r.Detail),
		"primary":           boolean(&r.Primary),
		"open":              boolean(&r.Open),
		"opening":           boolean(&r.Opening),
		"writing":           boolean(&r.Writing),
		"epoch":             func(v string) { r.Epoch = model.Epoch(number(v)) },
		"end":               func(v string) { r.End = position(v) },
		"highestepoch":      func(v string) { r.HighestEpoch = model.Epoch(number(v)) },
		"replayed":          lsn(&r.Replayed),
		"primaryend":        lsn(&r.PrimaryEnd),
		"parent":            func(v string) { r.Parent = switchAt(v) },
		"leased":            boolean(&r.Leased),
		"guarded":           boolean(&r.Guarded),
		"armed":             boolean(&r.Armed),
		"frozen":            boolean(&r.Frozen),
		"unresponsive":      boolean(&r.Unresponsive),
		"full":              boolean(&r.DiskFull),
		"fullfor":           wait(&m.FullFor),
		"disklevel":         func(v string) { r.DiskLevel = disk.Level(number(v)) },
		"unarchived":        boolean(&r.ArchiveBacklog),
		"needswal":          boolean(&r.NeedsWAL),
		"store":             wait(&r.StoreAge),
		"nofailover":        boolean(&m.Tags.NoFailover),
		"nosync":            boolean(&m.Tags.NoSync),
		"priority":          count(&m.Tags.Priority),
		"delay":             wait(&m.Tags.Delay),
		"follows":           text(&m.Tags.From),
		"paused":            boolean(&r.ReplayPaused),
		"collationmismatch": boolean(&r.Collations.Mismatch),
		"collationunknown":  boolean(&r.Collations.Unknown),
		"libraries":         text(&r.Collations.Libraries),
		"indexeschecked":    boolean(&r.Collations.Checked),
		"rebuild":           text(&r.Collations.Indexes),
		"constraints":       count(&r.Collations.Constraints),
		"postgres":          text(&r.Version),
		"warned":            boolean(&m.ImpairmentWarned),
		"healthcheck":       wait(&r.HealthCheckAge),
		"commitwait":        wait(&r.CommitWait),
		"unacked":           wait(&r.UnackedFor),
		"failsafeprimary":   func(v string) { r.FailsafePrimary = incarnation(v) },
		"failsafeage":       wait(&r.FailsafeAge),
		"foreign":           func(v string) { r.Promise.Foreign = v != "" },
		"newerrule":         func(v string) { r.NewerRule = new(rule(v)) },
		"upstream":          func(v string) { r.Upstream = m.Incarnation.MemberName(model.Epoch(number(v))) },
		"senders":           func(v string) { r.Senders = senders(v) },
	}
	addProtocolSettings(known, r, primary, epoch)
	addColdSettings(known, m)
	return known
}

// lostHost returns the status of a host that lost power age ago.
func lostHost(age time.Duration) ha.HostStatus {
	s := ha.HostStatus{State: model.HostUp, Age: age, Silence: max(age-ha.HeartbeatInterval, 0)}
	if s.Silence > ha.DefaultHostTimeout {
		s.State, s.Checkers = model.HostUnreachable, hostNames("abcde")
	} else if age > ha.ContactTimeout {
		s.State = model.HostUnknown
	}
	return s
}

func hostNames(letters string) (names []string) {
	for _, letter := range letters {
		names = append(names, "host-"+string(letter))
	}
	return names
}

// addProtocolSettings adds the settings for the optional protocol fields of a report.
func addProtocolSettings(known settings, r *ha.Report, primary model.Incarnation, epoch model.Epoch) {
	known["promise"] = func(v string) {
		e, at := pair(v)
		r.Promise = &ha.Promise{Epoch: e, Position: position(at)}
		r.HighestEpoch = e
		r.End = position(at)
		r.Replayed = position(at).LSN
		if v == "" {
			r.Promise = nil
		}
	}
	known["stopped"] = func(v string) { e, at := pair(v); r.StoppedAt = &ha.Shutdown{Epoch: e, At: position(at)} }
	known["promoted"] = func(v string) {
		e, at := pair(v)
		r.Promoted = &ha.Promotion{Epoch: e, Timeline: position(at).Timeline, Record: position(at).LSN}
		r.Primary, r.End, r.Promise = true, position(at), nil
	}
	known["confirmed"] = func(v string) {
		e, version := pair(v)
		r.Confirmed = &ha.Confirmation{Epoch: e, Version: uint64(number(version))}
	}
	known["probe"] = func(v string) {
		r.Probe = &ha.Probe{
			Primary:  primary,
			Epoch:    epoch,
			Progress: v == "progress",
			Answered: v == "answered",
			Refused:  v == "refused",
		}
		if v == "closed" {
			r.Probe.Answered, r.Probe.Closed = true, true
		}
	}
}

// addColdSettings adds the settings that a comparison of copies reads.
func addColdSettings(known settings, m *ha.Member) {
	r := &m.Report
	known["cold"] = boolean(&r.Cold)
	known["awaits"] = boolean(&r.AwaitsComparison)
	known["stored"] = func(v string) { r.Stored = position(v) }
	known["acked"] = func(v string) { r.Acknowledged = position(v) }
	known["asking"] = func(v string) { r.Archive.Answer, m.AskingFor = model.ArchivePending, duration(v) }
	known["archive"] = func(v string) {
		r.Archive = model.ArchivedWAL{Answer: model.ArchiveAnswered, End: position(v), HighestTimeline: position(v).Timeline}
	}
	known["missing"] = func(v string) {
		r.Missing = &model.MissingWAL{Instance: m.Instance, From: position(v).LSN, To: r.Stored}
	}
}

func localSettings(l *ha.Local) settings {
	return settings{
		"promise":      func(v string) { l.Promise = model.Epoch(number(v)) },
		"maxtimeline":  func(v string) { l.MaxTimeline = model.Timeline(number(v)) },
		"pendingepoch": func(v string) { l.PendingEpoch = model.Epoch(number(v)) },
		"rewinding":    func(v string) { l.RewindEpoch = model.Epoch(number(v)) },
		"rewound":      boolean(&l.Rewound),
		"cold":         boolean(&l.Cold),
		"acked":        func(v string) { l.Acknowledged = position(v) },
		"rule": func(v string) {
			e, version := pair(v)
			l.Rule = &ha.RuleVersion{Epoch: e, Version: uint64(number(version))}
		},
	}
}

func postgresSettings(s *ha.PostgresStatus) settings {
	name := func(to *string) func(string) {
		return func(v string) {
			*to = ""
			if who, e, ok := strings.Cut(v, "@"); ok {
				*to = incarnation(who).MemberName(model.Epoch(number(e)))
			}
		}
	}
	return settings{
		"directory":        func(v string) { s.Directory = ha.Directory(v) },
		"direrror":         text(&s.DirectoryError),
		"busy":             text(&s.Busy),
		"state":            func(v string) { s.State = ha.State(v) },
		"crashed":          boolean(&s.Crashed),
		"downfor":          wait(&s.DownFor),
		"switchoverepoch":  func(v string) { s.SwitchoverEpoch = model.Epoch(number(v)) },
		"signal":           boolean(&s.StandbySignal),
		"delayed":          boolean(&s.Delayed),
		"primary":          boolean(&s.Primary),
		"upsincepromotion": boolean(&s.UpSincePromotion),
		"open":             boolean(&s.Open),
		"full":             boolean(&s.DiskFull),
		"external":         boolean(&s.StartedExternally),
		"replaydone":       boolean(&s.ReplayDone),
		"walwait":          wait(&s.WALWait),
		"needswal":         boolean(&s.NeedsWAL),
		"tl":               func(v string) { s.Timeline = model.Timeline(number(v)) },
		"at": func(v string) {
			s.Position = position(v)
			s.Timeline, s.Replayed = s.Position.Timeline, s.Position.LSN
		},
		"history": func(v string) {
			s.History = nil
			for part := range strings.SplitSeq(v, ",") {
				s.History = append(s.History, switchAt(part))
			}
		},
		"origins":    origins(&s.Origins),
		"receiver":   name(&s.Receiver),
		"upstream":   name(&s.Upstream),
		"address":    text(&s.UpstreamAddress),
		"commitwait": wait(&s.CommitWait),
		"overridden": wait(&s.SyncOverriddenFor),
		"guard":      func(v string) { s.Guard = guardState(v) },
		"slots": func(v string) {
			s.Slots = nil
			for _, l := range incarnations(v) {
				s.Slots = append(s.Slots, l.Slot())
			}
		},
		"confirmed": func(v string) {
			e, version := pair(v)
			s.Confirmed = &ha.Confirmation{Epoch: e, Version: uint64(number(version))}
			if v == "" {
				s.Confirmed = nil
			}
		},
		"promoted": func(v string) {
			e, at := pair(v)
			s.Promoted = &ha.Promotion{Epoch: e, Timeline: position(at).Timeline, Record: position(at).LSN}
		},
	}
}

// guardState parses a comma-separated list of armed, stale, required, idle, or a failure text.
func guardState(v string) *ha.GuardState {
	g := &ha.GuardState{}
	for _, word := range strings.Split(v, ",") {
		switch word {
		case "armed":
			g.Armed = true
		case "stale":
			g.Stale = true
		case "required":
			g.Required = true
		case "idle":
		default:
			g.Failure = word
		}
	}
	return g
}

func sourceSettings(s *ha.Source) settings {
	return settings{
		"epoch": func(v string) { s.Epoch = model.Epoch(number(v)) },
		"end": func(v string) {
			s.Timeline, s.End = position(v).Timeline, position(v).LSN
			s.CheckpointTimeline = s.Timeline
		},
		"origins":    origins(&s.Origins),
		"via":        text(&s.Via),
		"oldest":     func(v string) { s.OldestWAL = position(v).LSN },
		"checkpoint": func(v string) { s.CheckpointTimeline = model.Timeline(number(v)) },
		"history": func(v string) {
			for part := range strings.SplitSeq(v, ",") {
				s.History = append(s.History, switchAt(part))
			}
		},
	}
}

// origins parses "3@a1,2@b2": timelines with their checksums.
func origins(to *[]model.TimelineOrigin) func(string) {
	return func(v string) {
		*to = nil
		for part := range strings.SplitSeq(v, ",") {
			p := position(part)
			*to = append(*to, model.TimelineOrigin{Timeline: p.Timeline, Checksum: uint32(p.LSN)})
		}
	}
}

func boolean(to *bool) func(string)       { return func(v string) { *to = v != "" } }
func count(to *int) func(string)          { return func(v string) { *to = int(number(v)) } }
func text(to *string) func(string)        { return func(v string) { *to = strings.ReplaceAll(v, "_", " ") } }
func wait(to *time.Duration) func(string) { return func(v string) { *to = duration(v) } }
func lsn(to *model.LSN) func(string)      { return func(v string) { *to = hexLSN(v) } }

func incarnation(letter string) model.Incarnation {
	if letter == "" || letter == "none" {
		return ""
	}
	return model.Incarnation(strings.Repeat(letter, 8))
}

func incarnations(letters string) (all []model.Incarnation) {
	for _, r := range letters {
		all = append(all, incarnation(string(r)))
	}
	slices.Sort(all)
	return all
}

// letters is the inverse of incarnations.
func letters(all ...model.Incarnation) string {
	text := ""
	for _, l := range all {
		text += string(l[:min(1, len(l))])
	}
	return text
}

// rule parses "1:bc+d": one of b and c, with d lost.
func rule(text string) model.SyncRule {
	acks, names, _ := strings.Cut(text, ":")
	names, lost, _ := strings.Cut(names, "+")
	return model.SyncRule{Acks: int(number(acks)), Standbys: incarnations(names), Lost: incarnations(lost)}
}

func position(text string) model.Position {
	timeline, at, _ := strings.Cut(text, "@")
	return model.Position{Timeline: model.Timeline(number(timeline)), LSN: hexLSN(at)}
}

func switchAt(text string) model.TimelineSwitch {
	p := position(text)
	return model.TimelineSwitch{Timeline: p.Timeline, End: p.LSN}
}

// senders parses "b@2:500,c@2:500": streaming in epoch 2, flushed to 0/500.
func senders(text string) (all []ha.WALSender) {
	for part := range strings.SplitSeq(text, ",") {
		if part == "" {
			continue
		}
		who, rest, _ := strings.Cut(part, "@")
		e, at := pair(rest)
		all = append(all, ha.WALSender{Incarnation: incarnation(who), Epoch: e, Streaming: true, Flushed: hexLSN(at)})
	}
	return all
}

// pair parses "EPOCH:REST".
func pair(text string) (model.Epoch, string) {
	e, rest, _ := strings.Cut(text, ":")
	return model.Epoch(number(e)), rest
}

func hexLSN(text string) model.LSN {
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 16, 64)
	must(err)
	return model.LSN(n)
}

func number(text string) uint64 {
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 64)
	must(err)
	return n
}

func duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	must(err)
	return d
}

func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("invalid script: %v", err))
	}
}

func fmtInt(n int) string { return strconv.Itoa(n) }
