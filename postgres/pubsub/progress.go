package pubsub

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
)

// stallTimeout is how long a subscription that is behind may confirm nothing.
const stallTimeout = time.Minute

// Sample is the progress of a subscription at one time.
type Sample struct {
	Confirmed, Lag          int64 // in the publisher's WAL
	Receiving               bool
	Copying                 int // tables
	ApplyErrors, CopyErrors int64
}

func (s *Sample) read(ctx context.Context, conn *pgx.Conn, name string) error {
	return conn.QueryRow(ctx, `select
			exists (select from pg_stat_subscription w where w.subid = s.oid and relid is null and received_lsn is not null),
			(select count(*) from pg_subscription_rel where srsubid = s.oid and srsubstate not in ('r', 's')),
			apply_error_count, coalesce(j->>'sync_table_error_count', j->>'sync_error_count')::bigint -- renamed in 19
		from pg_subscription s join pg_stat_subscription_stats t on subid = s.oid join pg_database d on d.oid = subdbid,
			to_jsonb(t) j
		where s.subname = $1 and datname = current_database()`, name).
		Scan(&s.Receiving, &s.Copying, &s.ApplyErrors, &s.CopyErrors)
}

// Progress judges the successive samples of a subscription. One sample is not enough, because a worker that fails on
// the same change again and again looks well in between. The zero value is ready to use.
type Progress struct {
	advanced, copied *Sample // when it last confirmed something, and when the number of tables to copy last changed
	advancedAt       time.Duration
}

// Update adds a sample, and returns the state with its reason.
func (p *Progress) Update(s Sample, now time.Duration) (model.PubSubState, string) {
	if p.advanced == nil || s.Lag == 0 || s.Confirmed != p.advanced.Confirmed {
		p.advanced = &s
		p.advancedAt = now
	}
	if p.copied == nil || s.Copying != p.copied.Copying {
		p.copied = &s
	}

	switch {
	case s.ApplyErrors > p.advanced.ApplyErrors:
		return model.PubSubFailing, "its worker fails to apply changes"
	case s.Copying > 0 && s.CopyErrors > p.copied.CopyErrors:
		return model.PubSubFailing, "the copy of a table has failed, and is being repeated"
	case s.Copying > 0:
		return model.PubSubCopying, fmt.Sprintf("tables left to copy: %d", s.Copying)
	case !s.Receiving:
		return model.PubSubFailing, "its worker is not receiving changes"
	case now-p.advancedAt > stallTimeout:
		return model.PubSubFailing, "it has confirmed nothing for over a minute; its worker may wait for a lock"
	}
	return model.PubSubActive, ""
}
