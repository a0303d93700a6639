package model

import (
	"slices"
	"strings"
	"time"
)

// RestartCauses are the reasons for which the instances of a cluster await a restart. One rolling restart serves all.
type RestartCauses struct {
	Parameters []string // in lower case, sorted
	Requested  bool     // by an operator, for this cluster alone
	Upgrade    bool     // a minor upgrade
}

// Add adds the causes of one instance: its requested restart, if any, and the parameters that need one.
func (p *RestartCauses) Add(requested RestartMode, parameters []string) {
	p.Upgrade = p.Upgrade || requested == RestartUpgrade
	p.Requested = p.Requested || (requested != "" && requested != RestartUpgrade)
	for _, name := range parameters {
		name = strings.ToLower(name)
		if at, found := slices.BinarySearch(p.Parameters, name); !found {
			p.Parameters = slices.Insert(p.Parameters, at, name)
		}
	}
}

// Describe returns a phrase for each cause.
func (p *RestartCauses) Describe() (phrases []string) {
	if len(p.Parameters) > 0 {
		phrases = append(phrases, "restart for changed parameters: "+strings.Join(p.Parameters, ", "))
	}
	if p.Upgrade {
		phrases = append(phrases, "restart for a minor upgrade")
	}
	if p.Requested {
		phrases = append(phrases, "restart requested by an operator")
	}
	return phrases
}

// Changes returns the Rollout.Changes of a restart of c. A parameter is the same change only with the same value, so
// that one mistake does not hold back everyone who sets that parameter.
func (p *RestartCauses) Changes(c *Cluster) (changes []string) {
	for _, name := range p.Parameters {
		change := name + "="
		for declared, value := range c.Spec.Parameters {
			if strings.EqualFold(declared, name) {
				change = name + "=" + value
			}
		}
		changes = append(changes, change)
	}

	if p.Upgrade {
		changes = append(changes, "minor upgrade")
	}
	return changes
}

// RestartWait is Wait for the restart of c, which also needs its turn on each of its hosts. A restart that an operator
// requested for this cluster waits only for the window.
func (m Maintenance) RestartWait(c *Cluster, causes RestartCauses, now time.Time) *Wait {
	if causes.Requested {
		return m.SwitchoverWait(c, now)
	}
	r := m.Rollout(c.Name, WorkRestart)
	r.Changes = causes.Changes(c)
	if w := m.Wait(c, r, now); w != nil || r.Running {
		return w
	}
	return m.hostWait(c.Name, now)
}

const (
	// millicoresPerRestart leaves a core to the switchover of a cluster, and one to the instance that starts meanwhile.
	millicoresPerRestart = 2000
	// restartTurn is how long a rolling restart counts on its hosts. A longer one waits for something else than a CPU.
	restartTurn = 2 * time.Minute
)

// HasTurnBeside reports whether the cores of h allow one more planned switchover, while running other clusters have
// their turn. More would prolong each other. A host that does not report its cores has no limit.
func (h *Host) HasTurnBeside(running int) bool {
	return h.Capacity == nil || int64(running) < max(h.Capacity.CPU/millicoresPerRestart, 1)
}

// hostWait returns a Wait if a host of a cluster has as many rolling restarts as its cores allow.
func (m Maintenance) hostWait(cluster string, now time.Time) *Wait {
	if m.HostsOf == nil {
		return nil
	}

	restarts := map[string]int{} // by host
	for _, r := range m.Rollouts {
		if r.Work != WorkRestart || !r.Running || r.Failure != "" || now.Sub(r.Started).Abs() >= restartTurn {
			continue
		}
		for _, h := range m.HostsOf(r.Cluster) {
			restarts[h.Name]++
		}
	}

	for _, h := range m.HostsOf(cluster) {
		if !h.HasTurnBeside(restarts[h.Name]) {
			return &Wait{For: WaitWorkers, Message: "waits for its turn on host " + h.Name}
		}
	}
	return nil
}

// SwitchoverWait is WindowWait, except that it returns nil while c is restarting anyway or its window is waived.
func (m Maintenance) SwitchoverWait(c *Cluster, now time.Time) *Wait {
	if r := m.Rollout(c.Name, WorkRestart); r.Running || r.Now {
		return nil
	}
	return m.WindowWait(c, now)
}
