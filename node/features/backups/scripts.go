package backups

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/control"
)

const sqlMediaType = "application/sql"

// scriptFile returns where the restore of a database or table leaves its SQL, which can be too large for the store.
func scriptFile(pg *control.Handle, op model.Operation) string {
	return filepath.Join(pg.ScriptDir(), op.Object.Origin.ID+".sql")
}

// expireScripts removes the files of the operations that the store has forgotten.
func expireScripts(pg *control.Handle, kept []model.Operation) error {
	files, err := pg.Files().Glob(filepath.Join(pg.ScriptDir(), "*"))
	for _, file := range files {
		if !slices.ContainsFunc(kept, func(op model.Operation) bool { return scriptFile(pg, op) == file }) {
			err = errors.Join(err, pg.Files().Remove(file))
		}
	}
	return err
}

// scriptRoute is not for viewers, since definitions can have passwords.
func (a *Agent) scriptRoute() forward.Route {
	return forward.Route{
		Method: http.MethodGet, Path: "/operations/{id}/sql", Role: model.Operator, Timeout: time.Hour,
		Handler: a.serveScript,
		Doc: server.Doc{
			ID: "getOperationSQL", Summary: "Get what the restore of a database or table has left to do",
			Description: "The instance is that of the operation. The file has a comment line for each object that was " +
				"left out or differs, and then an empty line and the SQL. It is empty if there is nothing to report.",
			Params:   []string{"id=12: the ID of a restore-object that has ended"},
			Response: server.Media{sqlMediaType: ""},
		},
	}
}

func (a *Agent) serveScript(w http.ResponseWriter, r *http.Request, i model.Instance) error {
	id := r.PathValue("id")
	missing := model.Errorf(model.CodeNotFound, "instance %s has no SQL file of operation %.20s", i.Name, id)
	all := objectOperations(a.Store.State(), i.Cluster)
	at := slices.IndexFunc(all, func(op model.Operation) bool { return fmt.Sprint(op.ID) == id })
	if at < 0 {
		return missing
	}

	pg, _, err := a.locate(i)
	if err != nil {
		return err
	}
	file, err := pg.Files().Open(scriptFile(pg, all[at]))
	if errors.Is(err, fs.ErrNotExist) {
		return missing
	}
	if err != nil {
		return err
	}
	defer file.Close()

	w.Header().Set("Content-Type", sqlMediaType)
	if _, err := io.Copy(w, file); err != nil {
		panic(http.ErrAbortHandler) // so that the client cannot mistake a part for the whole
	}
	return nil
}
