package member

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
)

// confirmTimeout allows for an election by Patroni, and a standby that reconnects afterwards.
const confirmTimeout = 90 * time.Second

// Before is what a host has recorded before its member was stopped.
type Before struct {
	Baseline   outcome.Baseline   `json:"baseline"`
	Appearance outcome.Appearance `json:"appearance,omitzero"` // only in an adoption
}

// ReadBefore returns what model.StepDisable has written to a Request.RecordFile. It fails if that is damaged, and
// returns model.CodeNotFound if it is missing.
func ReadBefore(recordFile string) (Before, error) {
	j := job{Request: Request{RecordFile: recordFile}}
	if err := j.load(); err != nil {
		return Before{}, err
	}
	if j.record.Before == nil {
		return Before{}, model.Errorf(model.CodeNotFound, "%s is missing", recordFile)
	}
	return *j.record.Before, nil
}

// MemberSlots returns the names of the slots that Patroni keeps for members.
func MemberSlots(members []model.Member) (slots []string) {
	for _, m := range members {
		slots = append(slots, m.Slot())
	}
	return slots
}

func (j *job) recordBefore(ctx context.Context, conn *pgx.Conn) error {
	baseline, err := outcome.Measure(ctx, conn, j.files(), j.Cluster.Spec.ArchiveCommand != "")
	if err != nil {
		return err
	}
	appearance, err := outcome.Record(ctx, outcome.Server{
		Conn:        conn,
		Files:       j.files(),
		API:         j.record.Patroni,
		MemberSlots: MemberSlots(j.change.Members),
		VirtualIPs:  j.self.VirtualIPs,
	})
	if err != nil {
		return err
	}

	j.record.Before = &Before{Baseline: baseline, Appearance: appearance}
	return j.save()
}

// confirm fails unless the member does its work under the owner that it has been left to.
func (j *job) confirm(ctx context.Context) error {
	if j.record.Before == nil { // the adoption has failed before anything could be stopped
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	trial := outcome.Trial{Baseline: j.record.Before.Baseline, Delayed: j.Cluster.Spec.Tags[j.self.Instance].Delay > 0}
	return Await(ctx, func() error {
		conn, err := j.connectAsLeft(ctx)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		return trial.Try(ctx, conn, j.files())
	})
}

func (j *job) connectAsLeft(ctx context.Context) (*pgx.Conn, error) {
	if j.record.Plain != nil && j.change.Kind == model.OpRelease && j.change.Scope == "" {
		return j.record.Plain.Connect(ctx)
	}
	return j.User.Connect(ctx, j.self.DataDir, j.record.Patroni, "postgres")
}
