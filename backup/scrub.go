package backup

import (
	"context"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
)

// Scrub is the job that reads the files of a running instance, and verifies their page checksums.
type Scrub struct {
	Bin         string `json:"bin"` // directory of PostgreSQL's programs
	DataDir     string `json:"dataDir"`
	MaxReadRate string `json:"maxReadRate,omitempty"` // a size per second, as in model.Backup
}

// ScrubUpdate is the report of a Scrub.
type ScrubUpdate struct {
	Progress
	Size        int64  `json:"size,omitempty"`        // bytes that were read
	Damage      string `json:"damage,omitempty"`      // describes the damaged pages
	NoChecksums bool   `json:"noChecksums,omitempty"` // only read errors could be found
}

func (Scrub) name() string { return "scrub" }

func (s Scrub) run(ctx context.Context, report func(ScrubUpdate)) error {
	m := &meter{report: func(p Progress) { report(ScrubUpdate{Progress: p}) }, step: "reading"}
	rate, _ := model.ParseSize(s.MaxReadRate) // 0 if there is none
	damage, verified, err := datacopy.Scrub(ctx, s.Bin, s.DataDir, datacopy.NewLimiter(rate), m.addOf)
	report(ScrubUpdate{Size: m.done, Damage: damage, NoChecksums: !verified})
	return err
}
