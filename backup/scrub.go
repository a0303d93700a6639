package backup

import (
	"context"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// Scrub is the job that looks for damage in a running instance; see datacopy.Scrub.
type Scrub struct {
	Bin         string          `json:"bin"` // directory of PostgreSQL's programs
	DataDir     string          `json:"dataDir"`
	Superuser   string          `json:"superuser"` // see control.Handle.ServeDumpSessions
	Peers       []datacopy.Peer `json:"peers,omitempty"`
	MaxReadRate string          `json:"maxReadRate,omitempty"` // a size per second, as in model.Backup
}

// PeerOf returns another instance of the cluster of pg, as the jobs of pg connect to it.
func PeerOf(pg *control.Handle, name, address string, port int) datacopy.Peer {
	upstream := pg.Upstream(address, port, "pgctl-scrub")
	upstream.Bulk = true
	return datacopy.Peer{Name: name, Conninfo: config.GoConninfo(upstream)}
}

// ScrubUpdate is the report of a Scrub.
type ScrubUpdate struct {
	datacopy.Progress
	datacopy.Findings
	Size int64 `json:"size,omitempty"` // bytes that were read
}

// Name implements Job.
func (Scrub) Name() string { return "scrub" }

// Run implements Job.
func (s Scrub) Run(ctx context.Context, report func(ScrubUpdate)) error {
	m := &datacopy.Meter{Report: func(p datacopy.Progress) { report(ScrubUpdate{Progress: p}) }, Step: "reading"}
	rate, _ := model.ParseSize(s.MaxReadRate) // 0 if there is none
	findings, err := datacopy.Scrub{
		Bin:      s.Bin,
		Dir:      s.DataDir,
		Conninfo: s.Superuser,
		Peers:    s.Peers,
		Limiter:  datacopy.NewLimiter(rate),
		Progress: m.AddOf,
	}.Run(ctx)
	report(ScrubUpdate{Size: m.Done, Findings: findings})
	return err
}
