package instance

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

// The state files of an incarnation. Their names and JSON keys are a stable format, which the files in testdata pin:
// a renamed key would silently drop a promise during an upgrade.
const (
	localFile         = "state.json"          // ha.Local
	runtimeFile       = "runtime.json"        // runtimeConfig
	loadedSpecFile    = "spec-loaded.json"    // specTrial.loaded
	effectiveSpecFile = "spec-effective.json" // specTrial.effective
	startedSpecFile   = "spec-started.json"   // specTrial.started
	rejectedSpecFile  = "spec-rejected.json"  // rejection

	localFormat = 1 // version of localFile
)

// stateDir is the directory of an incarnation. It contains the state files and the data directory, pgdata.
type stateDir string

func (d stateDir) path(name string) string { return filepath.Join(string(d), name) }

// load decodes a state file into record. A missing file leaves record unchanged.
func (d stateDir) load(name string, record any) error {
	text, err := userfs.Own.ReadFile(d.path(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, record)
	}
	if err != nil {
		return model.Errorf(model.CodeRefused, "cannot read %s: %w", d.path(name), err).
			WithHint("the instance's failover state is unknown; remove its directory only if its data is not needed")
	}
	return nil
}

// save replaces a state file atomically and durably.
func (d stateDir) save(name string, record any) error {
	text, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return control.WriteDurable(d.path(name), append(text, '\n'))
}

// loadLocal returns the zero value if the file does not exist.
func (d stateDir) loadLocal() (ha.Local, error) {
	var l ha.Local
	if err := d.load(localFile, &l); err != nil {
		return ha.Local{}, err
	}
	return l, nil
}

// loadRuntime returns a closed configuration that blocks all commits if the file does not exist.
func (d stateDir) loadRuntime() (runtimeConfig, error) {
	rc := runtimeConfig{SyncNames: config.BlockCommits}
	if err := d.load(runtimeFile, &rc); err != nil {
		return runtimeConfig{}, err
	}
	return rc, nil
}

// saveRejection removes the file if r is nil.
func (d stateDir) saveRejection(r *rejection) error {
	if r == nil {
		return userfs.Own.RemoveAll(d.path(rejectedSpecFile))
	}
	return d.save(rejectedSpecFile, r)
}
