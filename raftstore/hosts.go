package raftstore

import (
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const maxHostName = 128

var hostsTable = newTable("hosts", func(h *model.Host) string { return h.Name })

// PutHost records what a host is.
type PutHost struct {
	Host model.Host `json:"host"`
}

func (PutHost) kind() string { return "host.put" }

func (c PutHost) check() error { return checkName("name", c.Host.Name, maxHostName) }

func (c PutHost) apply(t *tx) error {
	next := c.Host
	next.Revision, next.DetectionTimeout, next.DetectionAdjustedAt, next.Drained = t.index, 0, time.Time{}, false
	if old := find[model.Host](t, hostsTable, next.Name); old != nil {
		next.DetectionTimeout, next.DetectionAdjustedAt, next.Drained = old.DetectionTimeout, old.DetectionAdjustedAt, old.Drained // of other commands alone
	}
	t.put(hostsTable, &next)
	t.touch(HostsTopic)
	t.touch(HostTopic(next.Name))
	return nil
}

// LearnHost records what silence of a host means its failure. The last one before wins: what it is based on
// is only a matter of patience.
type LearnHost struct {
	Name   string        `json:"name"`
	Detect time.Duration `json:"detect"`
	Events []model.Event `json:"events,omitempty"`
}

func (LearnHost) kind() string { return "host.learn" }

func (c LearnHost) check() error {
	if c.Detect < 0 {
		return model.Errorf(model.CodeInvalid, "a host cannot have failed after %s", c.Detect).At("detect")
	}
	if err := checkName("name", c.Name, maxHostName); err != nil {
		return err
	}
	return RecordEvents{c.Events}.check()
}

func (c LearnHost) apply(t *tx) error {
	old := find[model.Host](t, hostsTable, c.Name)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no host %s", c.Name)
	}
	next := *old
	next.DetectionTimeout, next.DetectionAdjustedAt, next.Revision = c.Detect, t.at, t.index
	t.put(hostsTable, &next)
	t.touch(HostTopic(next.Name))
	return RecordEvents{c.Events}.apply(t)
}

// DrainHost says that a host is to carry no instances, or that it may again.
type DrainHost struct {
	Name    string `json:"name"`
	Drained bool   `json:"drained"`
}

func (DrainHost) kind() string { return "host.drain" }

func (c DrainHost) check() error { return checkName("name", c.Name, maxHostName) }

func (c DrainHost) apply(t *tx) error {
	old := find[model.Host](t, hostsTable, c.Name)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no host %s", c.Name)
	}
	if old.Drained == c.Drained {
		return nil
	}
	next := *old
	next.Drained, next.Revision = c.Drained, t.index
	t.put(hostsTable, &next)
	t.touch(HostsTopic)
	t.touch(HostTopic(next.Name))
	e := model.Event{Severity: model.SeverityInfo, Host: c.Name, Kind: "host.drained", Message: c.Name + " is to carry no instances: they move to other hosts"}
	if !c.Drained {
		e.Kind, e.Message = "host.undrained", c.Name+" may carry instances again"
	}
	return RecordEvents{[]model.Event{e}}.apply(t)
}

// RemoveHost forgets a host, once no instance is assigned to it. The certificates that it has shown open nothing any more.
type RemoveHost struct {
	Name string `json:"name"`
}

func (RemoveHost) kind() string { return "host.remove" }

func (c RemoveHost) check() error { return checkName("name", c.Name, maxHostName) }

func (c RemoveHost) apply(t *tx) error {
	old := find[model.Host](t, hostsTable, c.Name)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no host %s", c.Name)
	}
	if here := t.derived.carried[c.Name]; len(here) > 0 {
		return model.Errorf(model.CodeConflict, "host %s still carries instance %s", c.Name, here[0].Name).
			WithHint("move its instances first: pgctl host drain %s; those of deleted clusters go when their data is no longer kept", c.Name)
	}
	t.drop(hostsTable, old)
	t.barHost(c.Name, t.index+1)
	t.touch(HostsTopic)
	t.forget(HostTopic(c.Name))
	return nil
}
