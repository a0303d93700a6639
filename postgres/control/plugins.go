package control

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/userfs"
)

// AcceptsOutputPlugins reports whether the configuration files may set config.OutputPlugins. Both the installed binary
// and the running postmaster must know it; they differ between a package upgrade and the restart. It returns false if
// in doubt, because PostgreSQL ignores a whole file that has an unknown parameter.
func (i *Instance) AcceptsOutputPlugins() bool {
	if !knowsOutputPlugins(filepath.Join(i.Version.Bin, "postgres")) {
		return false
	}
	pid, _, _, running := i.Processes.Find(i.PGData())
	return !running || knowsOutputPlugins("/proc/"+strconv.Itoa(pid)+"/exe")
}

// scannedBinaries caches the results of knowsOutputPlugins, by size and modification time.
var scannedBinaries sync.Map

// knowsOutputPlugins looks for the name of the parameter in a postgres binary. Unlike a query, that works while the
// server is starting or hung, and unlike running the binary, it works after a package upgrade has deleted it.
func knowsOutputPlugins(binary string) bool {
	info, err := userfs.Own.Stat(binary)
	if err != nil {
		return false
	}
	key := [2]int64{info.Size(), info.ModTime().UnixNano()}
	if known, scanned := scannedBinaries.Load(key); scanned {
		return known.(bool)
	}

	data, err := os.ReadFile(binary) //nolint:forbidigo // installed by root
	if err != nil {
		return false
	}
	known := bytes.Contains(data, []byte(config.OutputPlugins+"\x00"))
	scannedBinaries.Store(key, known)
	return known
}
