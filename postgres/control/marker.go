package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// marker is the JSON content of the file that ties a data directory to an incarnation.
type marker struct {
	Version     int               `json:"version"`
	Incarnation model.Incarnation `json:"incarnation"`
	Instance    string            `json:"instance"`
	Cluster     string            `json:"cluster"`
	SystemID    string            `json:"systemID"`
}

// MarkerName is the file by which a data directory belongs to an instance.
const MarkerName = "pgctl.incarnation"

const (
	markerVersion = 1
	standbySignal = "standby.signal"
)

// Exists reports whether this incarnation's data directory exists. It returns model.CodeRefused if a
// directory is present but unusable: its marker is missing or does not match, its system identifier differs
// from a non-empty systemID, or a rewind was interrupted.
func (h *Handle) Exists(systemID string) (bool, error) {
	_, err := userfs.Own.Lstat(h.PGData())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err // an I/O error does not prove that the data is lost
	}
	if userfs.Own.Exists(h.rewindingFile()) {
		return false, h.foreignDataError("pg_rewind was interrupted").
			WithHint("reinitialize the instance")
	}

	found, err := h.systemIdentifier(h.PGData())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		// Not %w: the data directory exists.
		return false, h.foreignDataError("%v", err)
	}
	if err != nil {
		return false, err // unreadable, but not necessarily foreign
	}
	if systemID != "" && found != systemID {
		return false, h.foreignDataError("its system identifier is %s, the cluster's is %s", found, systemID)
	}

	text, err := h.Files().ReadFile(filepath.Join(h.PGData(), MarkerName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, h.foreignDataError("the pgctl marker file is missing")
	}
	if err != nil {
		return false, err
	}

	var m marker
	if err := json.Unmarshal(text, &m); err != nil || m.Version != markerVersion {
		return false, h.foreignDataError("the pgctl marker file is invalid")
	}
	if want := h.marker(found); m != want {
		return false, h.foreignDataError("its marker names incarnation %s of %s (%s), system identifier %s",
			m.Incarnation, m.Instance, m.Cluster, m.SystemID)
	}
	return true, nil
}

func (h *Handle) foreignDataError(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeRefused, "%s is not the data directory of incarnation %s of %s: %s",
		h.PGData(), h.Incarnation, h.Name, fmt.Sprintf(format, args...)).
		WithHint("the directory was not modified; move it away, or reinitialize the instance")
}

func (h *Handle) marker(systemID string) marker {
	return marker{
		Version:     markerVersion,
		Incarnation: h.Incarnation,
		Instance:    h.Name,
		Cluster:     model.BaseName(h.Cluster),
		SystemID:    systemID,
	}
}

func (h *Handle) writeMarker(dir string) error {
	id, err := h.systemIdentifier(dir)
	if err != nil {
		return err
	}

	text, err := json.Marshal(h.marker(id))
	if err != nil {
		return err
	}
	_, err = h.write(filepath.Join(dir, MarkerName), append(text, '\n'))
	return err
}

// systemIdentifier reads the system identifier of a data directory of any version.
func (h *Handle) systemIdentifier(dir string) (string, error) {
	f, err := h.Files().Open(filepath.Join(dir, pgdata.ControlFile))
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // read-only

	id, err := wal.ReadSystemID(f)
	if err != nil {
		return "", fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return id, nil
}

// SetStandby creates or removes standby.signal, which determines the role at the next start. It returns
// model.CodeRefused if Exists rejects the data directory.
func (i *Instance) SetStandby(standby bool) error {
	if _, err := i.Exists(""); err != nil {
		return err
	}

	path := filepath.Join(i.PGData(), standbySignal)
	if !standby {
		return remove(i.Files(), path)
	}
	_, err := i.write(path, nil)
	return err
}
