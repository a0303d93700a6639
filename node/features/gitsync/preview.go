package gitsync

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/node/server"
)

// maxPreviewBody has room for the largest directory that a source may have, in base64 and with its paths.
const maxPreviewBody = 2 * fetch.MaxTotalSize

// preview plans the run that would follow if the files of the request were committed.
func (h handlers) preview(w http.ResponseWriter, r *http.Request, request api.GitPreviewRequest) error {
	source, err := h.requested(r)
	if err != nil {
		return err
	}
	if len(request.Files) > fetch.MaxFiles {
		return model.Invalid("files", "must not have more than %d entries", fetch.MaxFiles)
	}

	var files []fetch.File
	for _, f := range request.Files {
		if len(f.Data) > manifest.MaxSize {
			return model.Invalid("files", "%.255s is larger than %d KiB", f.Path, manifest.MaxSize>>10)
		}
		files = append(files, fetch.File{Path: path.Join(source.Config.Path, f.Path), Data: f.Data})
	}
	slices.SortFunc(files, func(a, b fetch.File) int { return strings.Compare(a.Path, b.Path) })

	source.Run = nil
	source.Status, err = h.planInTurn(r.Context(), func() (model.GitStatus, error) {
		return h.syncer.Preview(r.Context(), source.GitSync, files, server.CallerFrom(r.Context()))
	})
	if err != nil {
		return err
	}
	return server.WriteJSON(w, source.Meta, source)
}

// Preview is like Plan for files that are not committed yet. Whoever wrote them must not borrow the rights of the
// source, since a plan contacts the servers that a manifest names. So clusters are planned with the role of author.
func (s *Syncer) Preview(
	ctx context.Context, sync model.GitSync, files []fetch.File, author model.Caller,
) (model.GitStatus, error) {
	p := s.newPass(s.Store.State(), sync, "", nil)
	if !author.IsAdmin() {
		p.planner = &model.Caller{Name: author.Name, Role: model.Viewer, Team: sync.Config.Team}
	}
	return s.plan(ctx, p, files)
}
