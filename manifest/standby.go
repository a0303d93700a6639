package manifest

import (
	"errors"

	"github.com/pgctl/pgctl/model"
)

const standbyPath = "spec.standby"

// standbySection covers standby clusters. model.Standby.Check validates the combination of its fields.
var standbySection = section{
	fields: append([]field{
		{path: standbyPath, treatment: object},
		{path: standbyPath + ".s3_wal_path", treatment: refused, note: noForeignArchive},
		{path: standbyPath + ".gs_wal_path", treatment: refused, note: noForeignArchive},
	}, standbyFields...),
	check: (*reader).checkStandby,
	diff:  diffStandby,
}

var standbyFields = []field{
	bind(standbyPath+".standby_host", func(s *spec) *string { return &s.Standby.Hosts },
		(*reader).standbyText, scalar("Server to stream from, or a comma-separated list with one primary")),
	bind(standbyPath+".standby_port", func(s *spec) *string { return &s.Standby.Ports },
		(*reader).standbyText, scalar("Its port, or one for each host")),
	bind(standbyPath+".standby_primary_slot_name", func(s *spec) *string { return &s.Standby.Slot },
		(*reader).standbyText, scalar("Replication slot on that server")),
	bind(standbyPath+".cluster", func(s *spec) *string { return &s.Standby.Cluster },
		(*reader).standbyText, scalar("Cluster whose backup repository to follow instead")),
	bind(standbyPath+".uid", func(s *spec) *string { return &s.Standby.UID },
		(*reader).standbyText, scalar("Selects one of several clusters that had that name")),
}

const noForeignArchive = "pgctl cannot read the archives of WAL-G or WAL-E; " +
	"stream from the source with spec.standby.standby_host instead"

func (r *reader) standbyText(p *element, into *string) { *into, _ = r.scalar(p) }

// checkStandby refuses a section without a source, which would yield an empty, writable cluster or a promotion.
func (r *reader) checkStandby() {
	s := r.cluster.Spec.Standby
	_, present := r.lines[standbyPath]
	if present && s.Hosts == "" && s.Cluster == "" && len(r.file.problems) == 0 {
		r.invalid(r.at(standbyPath), "needs either standby_host or cluster")
	}

	_, err := s.Addresses()
	if e, ok := errors.AsType[*model.Error](err); ok && s.Streams() {
		r.invalid(r.at(e.Field), "%s", e.Message)
	}
}

func diffStandby(d *differ, old, new *model.Cluster) {
	from := old.Spec.Standby
	to := new.Spec.Standby
	if from.Enabled() && !to.Enabled() {
		reason := "the cluster stops following for good and accepts writes, whether or not the source does"
		if from.Streams() {
			reason += "; pgctl migration cutover verifies that nothing is lost"
		}
		d.value(standbyPath, from.String(), "", EffectPromote, reason)
		return
	}

	effect := EffectReload
	reason := ""
	switch {
	case !from.Enabled():
		effect = EffectRefused
		reason = "only a new cluster can be a standby; after a cutover, remove spec.standby"
	case from.Cluster != to.Cluster || from.UID != to.UID:
		effect = EffectRefused
		reason = "the repository that a standby cluster follows is fixed; create a new cluster"
	}

	for _, f := range standbyFields {
		d.field(f, old, new, effect, reason)
	}
}
