package adoption

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	methodTryArchive  = "try-archive"
	tryArchiveTimeout = 10 * time.Second
)

// tryArchiveSQL is true if the server has archived a file since it started. Otherwise it completes a segment of WAL,
// unless one is waiting already.
const tryArchiveSQL = `select case when last_archived_time > pg_postmaster_start_time() then true
		when exists (select from pg_ls_archive_statusdir() where name like '%.ready') then false
		else pg_switch_wal() is null end
	from pg_stat_archiver`

// tryArchive answers methodTryArchive with the result of tryArchiveSQL. It fails unless the cluster's primary runs on
// this host.
func (w worker) tryArchive(ctx context.Context, _, cluster string) (archived bool, err error) {
	primary, _ := w.Store.State().Primary(cluster)
	if primary.Host != w.Config.Name {
		return false, model.Errorf(model.CodeNotFound, "the primary of %s is not on %s", cluster, w.Config.Name)
	}
	pg, err := w.Handle(primary)
	if err != nil {
		return false, err
	}

	conn, err := pg.Connect(ctx, "postgres")
	if err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, tryArchiveSQL).Scan(&archived)
	return archived, errors.Join(err, conn.Close(ctx))
}

// unprovenArchive says what is missing until an archive command that worked for the former owner has done so for
// pgctl. It returns "" if nothing is.
func (s supervisor) unprovenArchive(ctx context.Context, state *raftstore.State, c *model.Cluster) (problem string) {
	if !c.Status.FormerOwner.Archived || c.Spec.ArchiveCommand == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, tryArchiveTimeout)
	defer cancel()

	primary, _ := state.Primary(c.Name)
	host, _ := state.Host(primary.Host)
	var archived bool
	switch err := s.Peers.CallIdempotent(ctx, host.API, methodTryArchive, c.Name, &archived); {
	case err != nil:
		return "its archive command could not be tried: " + model.Message(err)
	case !archived:
		return "its archive command has not archived a file"
	}
	return ""
}

// rebuiltMember names a member whose instance no longer has the adopted files, or returns "".
func rebuiltMember(state *raftstore.State, members []model.Member) (problem string) {
	for _, m := range members {
		if i, _ := state.Instance(m.Instance); i.Incarnation != m.Incarnation {
			return fmt.Sprintf("%s on %s could not go on with its own files, and was copied anew", m.Instance, m.Host)
		}
	}
	return ""
}
