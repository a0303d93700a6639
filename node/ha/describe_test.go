package ha_test

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// describe formats a decision as script output.
func describe(v ha.View, d ha.Decision) []string {
	var lines []string
	if d.Next != nil {
		lines = append(lines, changes(v.Leadership, *d.Next)...)
	}
	for _, e := range d.Events {
		who := ""
		if e.Instance != "" {
			who = " (" + e.Instance + ")"
		}
		lines = append(lines, fmt.Sprintf("%s %s%s: %s", e.Severity, e.Kind, who, e.Message))
	}
	if len(d.Replace) > 0 {
		lines = append(lines, "replace "+letters(d.Replace...))
	}
	if len(d.Probers) > 0 {
		lines = append(lines, "probe from "+letters(d.Probers...))
	}
	if len(d.Resume) > 0 {
		lines = append(lines, "resume replay on "+letters(d.Resume...))
	}
	if d.Waiting != "" {
		lines = append(lines, "waiting: "+d.Waiting)
	}
	if d.Rejection != nil {
		lines = append(lines, fmt.Sprintf("refused, %s: %v", d.Rejection.Code, d.Rejection))
	}
	if d.Accepted {
		lines = append(lines, "request accepted")
	}
	if len(lines) == 0 {
		return []string{"no change"}
	}
	return lines
}

// changes formats the fields that differ between old and next.
func changes(old, next model.Leadership) (lines []string) {
	changed := func(field string, before, after any, text string) {
		if !reflect.DeepEqual(before, after) {
			lines = append(lines, "  "+field+" "+text)
		}
	}
	changed("epoch", old.Epoch, next.Epoch, fmt.Sprint(next.Epoch))
	changed("phase", old.Phase, next.Phase, string(next.Phase))
	changed("primary", old.Primary, next.Primary, orNone(letters(next.Primary)))
	changed("rule", old.Rule, next.Rule, ruleText(&next.Rule))
	changed("next rule", old.NextRule, next.NextRule, ruleText(next.NextRule))
	changed("joint", old.Joint, next.Joint, ruleText(next.Joint))
	changed("switchover", old.Switchover, next.Switchover, switchoverText(next.Switchover))
	changed("catch up", old.CatchUp, next.CatchUp, catchUpText(next.CatchUp))
	changed("serving", old.Serving, next.Serving, fmt.Sprint(next.Serving))
	changed("steady epoch", old.SteadyEpoch, next.SteadyEpoch, fmt.Sprint(next.SteadyEpoch))
	changed("reserved timeline", old.ReservedTimeline, next.ReservedTimeline, fmt.Sprint(next.ReservedTimeline))
	changed("system", old.SystemID, next.SystemID, next.SystemID)
	for i, r := range next.History {
		if i < len(old.History) && reflect.DeepEqual(old.History[i], r) {
			continue
		}
		from := ""
		if r.Parent != 0 {
			from = fmt.Sprintf(" from %d@%s", r.Parent, r.Switch)
		}
		lines = append(lines, fmt.Sprintf("  timeline %d %s, %s of epoch %d%s",
			r.Timeline, r.State, letters(r.Primary), r.Epoch, from))
	}
	return lines
}

func ruleText(r *model.SyncRule) string {
	if r == nil {
		return "none"
	}
	lost := ""
	if len(r.Lost) > 0 {
		lost = " lost " + letters(r.Lost...)
	}
	return fmt.Sprintf("%s: %d of {%s}%s, version %d",
		letters(r.Primary), r.Acks, letters(r.Standbys...), lost, r.Version)
}

func switchoverText(p *model.Switchover) string {
	if p == nil {
		return "none"
	}
	text := fmt.Sprintf("from %s to %s within %s", orNone(letters(p.From)), orNone(letters(p.To)), p.Timeout)
	if p.StoppedAt.Known() {
		text += " stopped at " + p.StoppedAt.String()
	}
	if p.Prepared {
		text += " prepared"
	}
	if p.Released {
		text += " released"
	}
	if p.Lossy {
		text += " lossy"
	}
	return text
}

func catchUpText(c *model.CatchUp) string {
	if c == nil {
		return "none"
	}
	text := fmt.Sprintf("%s from %s", letters(c.Incarnation), letters(c.From))
	if c.Abandoned {
		text += " abandoned"
	}
	return text
}

func orNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// describeStep formats a step as script output.
func describeStep(s ha.Step) string {
	parts := []string{string(s.Action)}
	if s.Standby {
		parts = append(parts, "as standby")
	}
	if s.ReadOnly {
		parts = append(parts, "read-only")
	}
	if s.Epoch != 0 {
		parts = append(parts, fmt.Sprintf("epoch %d", s.Epoch))
	}
	if s.Timeline != 0 {
		parts = append(parts, fmt.Sprintf("timeline %d", s.Timeline))
	}
	if s.BeforePromotion {
		parts = append(parts, "before promotion")
	}
	if s.Rule != nil {
		parts = append(parts, "rule "+ruleText(s.Rule))
	}
	if s.Joint != nil {
		parts = append(parts, "joint "+ruleText(s.Joint))
	}
	if s.Timeout != 0 {
		parts = append(parts, "within "+s.Timeout.String())
	}
	if s.VerifyEpoch {
		parts = append(parts, "after verifying the epoch")
	}
	if s.Slots != nil {
		parts = append(parts, strings.Join(s.Slots, " "))
	}
	return strings.Join(parts, ", ") + ": " + s.Reason
}
