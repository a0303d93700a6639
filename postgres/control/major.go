package control

import (
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/system/userfs"
)

// MajorOf returns the PostgreSQL major version of a data directory. It fails with fs.ErrNotExist if that has no
// PG_VERSION.
func MajorOf(pgdata string) (int, error) {
	text, err := userfs.Own.ReadFile(filepath.Join(pgdata, "PG_VERSION"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}
