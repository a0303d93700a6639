package ha_test

import (
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// drawView draws a View with a valid Leadership and arbitrary reports.
func drawView(t *rapid.T) ha.View {
	n := rapid.IntRange(1, 4).Draw(t, "instances")
	names := allIncarnations[:n]
	l := drawLeadership(t, names)
	v := ha.View{
		Leadership: l,
		Spec: ha.Spec{
			Acks: rapid.IntRange(0, n-1).Draw(t, "spec acks"), Strict: rapid.Bool().Draw(t, "strict"),
			Instances: n, MaximumLag: rapid.Int64Range(0, 300).Draw(t, "lag"),
		},
		PhaseAge:     drawAge(t, "phase age"),
		LeaseAge:     drawAge(t, "lease age"),
		MassFailover: rapid.Bool().Draw(t, "mass failover"),
		Crashes:      rapid.IntRange(0, 2).Draw(t, "crashes"),
	}
	if l.Mode == model.Lease {
		v.Spec.Acks = 0
	}
	for _, name := range names {
		v.Members = append(v.Members, drawMember(t, name, l, names))
	}
	if rapid.IntRange(0, 4).Draw(t, "request") == 0 {
		v.Request = &ha.Request{
			To: rapid.SampledFrom(slices.Concat(names, []model.Incarnation{"", incarnation("z")})).
				Draw(t, "to"),
			Failover:      rapid.Bool().Draw(t, "failover"),
			AllowDataLoss: rapid.Bool().Draw(t, "lossy"),
		}
	}
	return v
}

func drawAge(t *rapid.T, name string) time.Duration {
	ages := []time.Duration{0, 100, 500, 700, 1100, 1300, 2100, 5600, 11000, 60000}
	return rapid.SampledFrom(ages).Draw(t, name) * time.Millisecond
}

func drawSubset(t *rapid.T, name string, of []model.Incarnation) (some []model.Incarnation) {
	for _, l := range of {
		if rapid.Bool().Draw(t, name+" "+letters(l)) {
			some = append(some, l)
		}
	}
	return some
}

// drawValidRule draws a rule that the controller could request.
func drawValidRule(
	t *rapid.T, name string, primary model.Incarnation, of []model.Incarnation, version uint64,
) model.SyncRule {
	others := slices.DeleteFunc(slices.Clone(of), func(l model.Incarnation) bool { return l == primary })
	r := model.SyncRule{Primary: primary, Standbys: drawSubset(t, name, others), Version: version}
	if len(r.Standbys) > 0 {
		r.Acks = rapid.IntRange(1, len(r.Standbys)).Draw(t, name+" acks")
	}
	return r
}

func drawLeadership(t *rapid.T, names []model.Incarnation) model.Leadership {
	phases := []model.Phase{model.Steady, model.Recruiting, model.Recruiting, model.Promoting, model.Unknown}
	l := model.Leadership{
		Cluster: "shop", Mode: rapid.SampledFrom([]model.Mode{model.Quorum, model.Quorum, model.Lease}).Draw(t, "mode"),
		Epoch: 5, SteadyEpoch: 4, Phase: rapid.SampledFrom(phases).Draw(t, "phase"), SystemID: "7",
		Paused: rapid.Bool().Draw(t, "paused"), Serving: rapid.Bool().Draw(t, "serving"),
		History: []model.TimelineRecord{{Timeline: 1, Epoch: 1, Primary: names[0], State: model.TimelineSteady}},
	}
	old := rapid.SampledFrom(names).Draw(t, "rule's primary")
	l.Rule = drawValidRule(t, "rule", old, names, 8)
	if l.Mode == model.Lease {
		l.Rule.Standbys, l.Rule.Acks = nil, 0
	} else if rapid.Bool().Draw(t, "pending") {
		next := drawValidRule(t, "next", old, names, 9)
		joint := ha.JointRule(l.Rule, next)
		l.NextRule, l.Joint = &next, &joint
	}
	if rapid.IntRange(0, 3).Draw(t, "failed before") == 0 && l.Phase != model.Steady {
		l.History = append(l.History, model.TimelineRecord{
			Timeline: 2,
			Epoch:    5,
			Primary:  rapid.SampledFrom(names).Draw(t, "failed"),
			Parent:   1,
			State:    model.TimelineFailed,
		})
		l.Epoch = 6
	}
	switch l.Phase {
	case model.Steady:
		l.Primary, l.SteadyEpoch = old, l.Epoch
	case model.Unknown:
		l.Primary = old
	case model.Promoting:
		l.Primary = rapid.SampledFrom(names).Draw(t, "chosen")
		l.History = append(l.History, model.TimelineRecord{
			Timeline: 3,
			Epoch:    l.Epoch,
			Primary:  l.Primary,
			Parent:   1,
			State:    model.TimelineAllocated,
		})
	case model.Recruiting:
		drawSwitchover(t, &l, names)
	}
	return l
}

func drawSwitchover(t *rapid.T, l *model.Leadership, names []model.Incarnation) {
	if rapid.IntRange(0, 2).Draw(t, "switchover") > 0 {
		return
	}
	l.Switchover = &model.Switchover{
		From:    l.Rule.Primary,
		To:      rapid.SampledFrom(names).Draw(t, "switchover to"),
		Timeout: ha.SwitchoverTimeout,
	}
	l.Switchover.Released = rapid.Bool().Draw(t, "released")
	l.Switchover.Lossy = rapid.Bool().Draw(t, "switchover lossy")
	if l.Switchover.Released && rapid.Bool().Draw(t, "stopped") {
		l.Switchover.StoppedAt = model.Position{Timeline: 1, LSN: 0x500}
	}
}

func drawPosition(t *rapid.T, name string) model.Position {
	return model.Position{
		Timeline: rapid.SampledFrom([]model.Timeline{0, 1, 1, 1, 2, 3, 4}).Draw(t, name+" timeline"),
		LSN:      rapid.SampledFrom([]model.LSN{0, 0x480, 0x500, 0x600}).Draw(t, name+" LSN"),
	}
}

func drawMember(t *rapid.T, name model.Incarnation, l model.Leadership, names []model.Incarnation) ha.Member {
	n := letters(name) + " "
	m := ha.Member{
		Instance:     "shop-" + letters(name),
		Host:         "host-" + letters(name),
		Incarnation:  name,
		Leaving:      rapid.IntRange(0, 7).Draw(t, n+"leaving") == 0,
		Age:          drawAge(t, n+"age"),
		IdleFor:      drawAge(t, n+"idle"),
		StalledFor:   drawAge(t, n+"stalled"),
		StreamingFor: drawAge(t, n+"streaming"),
		Removals:     rapid.IntRange(0, 9).Draw(t, n+"removals"),
	}
	if rapid.IntRange(0, 5).Draw(t, n+"heard") == 0 {
		return m
	}
	states := []ha.State{ha.Running, ha.Running, ha.Running, ha.Absent, ha.Initializing, ha.Down, ha.Starting}
	m.Report = ha.Report{
		Instance:       m.Instance,
		Incarnation:    name,
		SystemID:       rapid.SampledFrom([]string{"7", "7", "7", "8"}).Draw(t, n+"system"),
		State:          rapid.SampledFrom(states).Draw(t, n+"state"),
		Primary:        rapid.Bool().Draw(t, n+"primary"),
		Open:           rapid.Bool().Draw(t, n+"open"),
		Epoch:          l.Epoch,
		End:            drawPosition(t, n+"end"),
		Parent:         model.TimelineSwitch{Timeline: 1, End: 0x500},
		HealthCheckAge: drawAge(t, n+"proof"),
		CommitWait:     drawAge(t, n+"waiting"),
		PrimaryEnd:     drawPosition(t, n+"primary end").LSN,
	}
	drawClaims(t, n, &m.Report, l, names)
	return m
}

// drawClaims draws the optional protocol fields of a report.
func drawClaims(t *rapid.T, n string, r *ha.Report, l model.Leadership, names []model.Incarnation) {
	claims := func(what string, rare int) bool { return rapid.IntRange(0, rare).Draw(t, n+what) == 0 }
	if claims("failed", 5) {
		r.Failure = "disk full"
	}
	if claims("lost", 7) {
		r.IncarnationLost = "behind"
	}
	if claims("promise", 1) {
		r.Promise = &ha.Promise{
			Epoch:    l.Epoch - model.Epoch(rapid.IntRange(0, 1).Draw(t, n+"promised")),
			Position: drawPosition(t, n+"position"),
		}
		r.Promise.Foreign = claims("foreign", 5)
	}
	if claims("promoted", 1) {
		r.Promoted = &ha.Promotion{Epoch: l.Epoch, Timeline: 3, Record: 0x600}
	}
	if claims("confirmed", 1) {
		r.Confirmed = &ha.Confirmation{Epoch: l.Epoch, Version: rapid.Uint64Range(7, 9).Draw(t, n+"version")}
	}
	if claims("stop", 2) {
		r.StoppedAt = &ha.Shutdown{Epoch: l.Epoch, At: model.Position{Timeline: 1, LSN: 0x500}}
	}
	if claims("probe", 2) {
		r.Probe = &ha.Probe{
			Primary:  l.Primary,
			Epoch:    l.Epoch,
			Progress: claims("sees", 1),
			Answered: claims("answer", 1),
			Refused:  claims("refused", 1),
		}
	}
	for _, name := range drawSubset(t, n+"sender", names) {
		r.Senders = append(r.Senders, ha.WALSender{
			Incarnation: name,
			Epoch:       l.Epoch,
			Streaming:   true,
			Flushed:     drawPosition(t, n+"flushed").LSN,
		})
	}
}
