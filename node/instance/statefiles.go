package instance

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// The state files of an incarnation. Their names and JSON keys are a stable format, which is why the record types
// below are separate from the types of the API. A renamed key would silently drop a promise during an upgrade.
const (
	localFile         = "state.json"       // localRecord
	runtimeFile       = "posture.json"     // runtimeRecord
	loadedSpecFile    = "declaration.json" // specRecord of specTrial.loaded
	effectiveSpecFile = "settled.json"     // specRecord of specTrial.effective
	startedSpecFile   = "started.json"     // specRecord of specTrial.started
	rejectedSpecFile  = "refused.json"     // rejectionRecord

	localFormat = 1 // version of localFile
)

// stateDir is the directory of an incarnation. It contains the state files and the data directory, pgdata.
type stateDir string

func (d stateDir) path(name string) string { return filepath.Join(string(d), name) }

// load decodes a state file into record. A missing file leaves record unchanged.
func (d stateDir) load(name string, record any) error {
	text, err := control.ReadRegularFile(d.path(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, record)
	}
	if err != nil {
		return model.Errorf(model.CodeRefused, "cannot read %s: %v", d.path(name), err).
			WithHint("the instance's failover state is unknown; remove its directory only if its data is not needed")
	}
	return nil
}

// save replaces a state file atomically and durably.
func (d stateDir) save(name string, record any) error {
	text, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return control.WriteDurable(d.path(name), append(text, '\n'))
}

// localRecord is the on-disk form of ha.Local.
type localRecord struct {
	Format          int               `json:"format"`
	Cluster         string            `json:"cluster"`
	Instance        string            `json:"instance"`
	Incarnation     model.Incarnation `json:"life"`
	SystemID        string            `json:"systemID,omitempty"`
	Promise         model.Epoch       `json:"pledge,omitempty"`
	MaxTimeline     model.Timeline    `json:"mark,omitempty"`
	PendingEpoch    model.Epoch       `json:"ahead,omitempty"`
	Rule            *ruleRecord       `json:"rule,omitempty"`
	Rewinding       model.Epoch       `json:"rewinding,omitempty"`
	Rewound         bool              `json:"rewound,omitempty"`
	Restarted       uint64            `json:"restarted,omitempty"`
	FailsafePrimary model.Incarnation `json:"listed,omitempty"`
}

type ruleRecord struct {
	Epoch   model.Epoch `json:"epoch"`
	Version uint64      `json:"version"`
}

func (d stateDir) saveLocal(l ha.Local) error {
	r := localRecord{
		Format: l.Format, Cluster: l.Cluster, Instance: l.Instance, Incarnation: l.Incarnation,
		SystemID: l.SystemID, Promise: l.Promise, MaxTimeline: l.MaxTimeline, PendingEpoch: l.PendingEpoch,
		Rewinding: l.RewindEpoch, Rewound: l.Rewound, Restarted: l.Restarted, FailsafePrimary: l.FailsafePrimary,
	}
	if l.Rule != nil {
		r.Rule = &ruleRecord{Epoch: l.Rule.Epoch, Version: l.Rule.Version}
	}
	return d.save(localFile, r)
}

// loadLocal returns the zero value if the file does not exist.
func (d stateDir) loadLocal() (ha.Local, error) {
	var r localRecord
	if err := d.load(localFile, &r); err != nil {
		return ha.Local{}, err
	}
	l := ha.Local{
		Format: r.Format, Cluster: r.Cluster, Instance: r.Instance, Incarnation: r.Incarnation,
		SystemID: r.SystemID, Promise: r.Promise, MaxTimeline: r.MaxTimeline, PendingEpoch: r.PendingEpoch,
		RewindEpoch: r.Rewinding, Rewound: r.Rewound, Restarted: r.Restarted, FailsafePrimary: r.FailsafePrimary,
	}
	if r.Rule != nil {
		l.Rule = &ha.RuleVersion{Epoch: r.Rule.Epoch, Version: r.Rule.Version}
	}
	return l, nil
}

// runtimeRecord is the on-disk form of runtimeConfig.
type runtimeRecord struct {
	SyncNames      string           `json:"names"`
	SyncUnverified bool             `json:"lax,omitempty"`
	Upstream       *upstreamRecord  `json:"upstream,omitempty"`
	Open           bool             `json:"open,omitempty"`
	OpenedPrimary  bool             `json:"leads,omitempty"`
	ReplayNow      bool             `json:"replayNow,omitempty"`
	Candidate      bool             `json:"hurry,omitempty"`
	SyncSlots      bool             `json:"copySlots,omitempty"`
	Started        bool             `json:"started,omitempty"`
	Promoted       *promotionRecord `json:"promoted,omitempty"`
}

type upstreamRecord struct {
	Host    string         `json:"host"`
	Port    int            `json:"port"`
	Name    string         `json:"name"`
	Restore []switchRecord `json:"restore,omitempty"`

	Outside *outsideUpstream `json:"outside,omitempty"`
}

type switchRecord struct {
	Timeline model.Timeline `json:"timeline"`
	End      model.LSN      `json:"end"`
}

type promotionRecord struct {
	Epoch    model.Epoch    `json:"epoch"`
	Timeline model.Timeline `json:"timeline"`
	Record   model.LSN      `json:"record"`
}

func (d stateDir) saveRuntime(rc runtimeConfig) error {
	r := runtimeRecord{
		SyncNames: rc.SyncNames, SyncUnverified: rc.SyncUnverified, Open: rc.Open, OpenedPrimary: rc.OpenedPrimary,
		ReplayNow: rc.ReplayNow, Candidate: rc.Candidate, SyncSlots: rc.SyncSlots, Started: rc.Started,
	}
	if up := rc.Upstream; up != nil {
		r.Upstream = &upstreamRecord{Host: up.Host, Port: up.Port, Name: up.Name, Outside: up.Outside}
		for _, s := range up.Restore {
			r.Upstream.Restore = append(r.Upstream.Restore, switchRecord{Timeline: s.Timeline, End: s.End})
		}
	}
	if p := rc.Promoted; p != nil {
		r.Promoted = &promotionRecord{Epoch: p.Epoch, Timeline: p.Timeline, Record: p.Record}
	}
	return d.save(runtimeFile, r)
}

// loadRuntime returns a closed configuration that blocks all commits if the file does not exist.
func (d stateDir) loadRuntime() (runtimeConfig, error) {
	r := runtimeRecord{SyncNames: config.BlockCommits}
	if err := d.load(runtimeFile, &r); err != nil {
		return runtimeConfig{}, err
	}
	rc := runtimeConfig{
		SyncNames: r.SyncNames, SyncUnverified: r.SyncUnverified, Open: r.Open, OpenedPrimary: r.OpenedPrimary,
		ReplayNow: r.ReplayNow, Candidate: r.Candidate, SyncSlots: r.SyncSlots, Started: r.Started,
	}
	if up := r.Upstream; up != nil {
		rc.Upstream = &upstream{Host: up.Host, Port: up.Port, Name: up.Name, Outside: up.Outside}
		for _, s := range up.Restore {
			rc.Upstream.Restore = append(rc.Upstream.Restore, model.TimelineSwitch{Timeline: s.Timeline, End: s.End})
		}
	}
	if p := r.Promoted; p != nil {
		rc.Promoted = &ha.Promotion{Epoch: p.Epoch, Timeline: p.Timeline, Record: p.Record}
	}
	return rc, nil
}

// specRecord is the on-disk form of model.ClusterSpec. It embeds the spec so that new fields are stored without a
// change here. A section whose keys differ on disk is shadowed; the golden files in testdata pin all keys.
type specRecord struct {
	model.ClusterSpec
	Archive archiveRecord `json:"archive"`
}

type archiveRecord struct {
	Dir string `json:"directory,omitempty"`
}

func newSpecRecord(spec *model.ClusterSpec) specRecord {
	return specRecord{ClusterSpec: *spec, Archive: archiveRecord(spec.Archive)}
}

func (r *specRecord) spec() *model.ClusterSpec {
	spec := r.ClusterSpec
	spec.Archive = model.Archive(r.Archive)
	return &spec
}

func (d stateDir) saveSpec(name string, spec *model.ClusterSpec) error {
	return d.save(name, newSpecRecord(spec))
}

// loadSpec returns nil if the file does not exist.
func (d stateDir) loadSpec(name string) (*model.ClusterSpec, error) {
	var r *specRecord
	if err := d.load(name, &r); err != nil || r == nil {
		return nil, err
	}
	return r.spec(), nil
}

// rejectionRecord is the on-disk form of rejection.
type rejectionRecord struct {
	Spec   specRecord `json:"spec"`
	Reason string     `json:"why"`
}

// saveRejection removes the file if r is nil.
func (d stateDir) saveRejection(r *rejection) error {
	if r == nil {
		return os.RemoveAll(d.path(rejectedSpecFile))
	}
	return d.save(rejectedSpecFile, rejectionRecord{Spec: newSpecRecord(&r.spec), Reason: r.reason})
}

// loadRejection returns nil if the file does not exist.
func (d stateDir) loadRejection() (*rejection, error) {
	var r *rejectionRecord
	if err := d.load(rejectedSpecFile, &r); err != nil || r == nil {
		return nil, err
	}
	return &rejection{spec: *r.Spec.spec(), reason: r.Reason}, nil
}
