package manifest

import (
	"errors"

	"github.com/pgctl/pgctl/model"
)

const standbyPath = "spec.standby"

// standbySection covers standby clusters. model.Standby.Check validates the combination of its fields.
var standbySection = section{
	fields: []field{
		{path: standbyPath, treatment: object},
		standbyText("standby_host", func(s *model.Standby) *string { return &s.Hosts }),
		standbyText("standby_port", func(s *model.Standby) *string { return &s.Ports }),
		standbyText("standby_primary_slot_name", func(s *model.Standby) *string { return &s.Slot }),
		standbyText("cluster", func(s *model.Standby) *string { return &s.Cluster }),
		standbyText("uid", func(s *model.Standby) *string { return &s.UID }),
		{path: standbyPath + ".s3_wal_path", treatment: refused, note: noForeignArchive},
		{path: standbyPath + ".gs_wal_path", treatment: refused, note: noForeignArchive},
	},
	check:  (*reader).checkStandby,
	encode: encodeStandby,
	diff:   diffStandby,
}

const noForeignArchive = "pgctl cannot read the archives of WAL-G or WAL-E; " +
	"stream from the source with spec.standby.standby_host instead"

func standbyText(name string, value func(*model.Standby) *string) field {
	return field{path: standbyPath + "." + name, treatment: used, read: func(r *reader, p *element) {
		*value(&r.cluster.Spec.Standby), _ = r.scalar(p)
	}}
}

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

func standbyValues(s model.Standby) [][2]string {
	return [][2]string{
		{standbyPath + ".standby_host", s.Hosts},
		{standbyPath + ".standby_port", s.Ports},
		{standbyPath + ".standby_primary_slot_name", s.Slot},
		{standbyPath + ".cluster", s.Cluster},
		{standbyPath + ".uid", s.UID},
	}
}

func encodeStandby(e *encoder, c *model.Cluster) {
	for _, v := range standbyValues(c.Spec.Standby) {
		e.setOptional(v[0], v[1])
	}
}

func diffStandby(d *differ, old, new *model.Cluster) {
	from, to := old.Spec.Standby, new.Spec.Standby
	if from.Enabled() && !to.Enabled() {
		reason := "the cluster stops following for good and accepts writes, whether or not the source does"
		if from.Streams() {
			reason += "; pgctl cutover verifies that nothing is lost"
		}
		d.value(standbyPath, from.String(), "", EffectPromote, reason)
		return
	}
	effect, reason := EffectReload, ""
	switch {
	case !from.Enabled():
		effect, reason = EffectRefused, "only a new cluster can be a standby; after a cutover, remove spec.standby"
	case from.Cluster != to.Cluster || from.UID != to.UID:
		effect, reason = EffectRefused, "the repository that a standby cluster follows is fixed; create a new cluster"
	}
	before := standbyValues(from)
	for i, v := range standbyValues(to) {
		d.value(v[0], before[i][1], v[1], effect, reason)
	}
}
