package control

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// MajorOf returns the PostgreSQL major version of a data directory. It fails with fs.ErrNotExist if that has no
// PG_VERSION.
func MajorOf(pgdata string) (int, error) {
	text, err := os.ReadFile(filepath.Join(pgdata, "PG_VERSION"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}
