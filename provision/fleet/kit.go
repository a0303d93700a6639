package fleet

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// KitFiles returns, by name, the files that Up has saved next to the CA certificate at caPath: the installation's keys,
// still encrypted with their passphrase, and its inventory. It omits those that this machine does not have.
func KitFiles(caPath string) (map[string][]byte, error) {
	files, i := map[string][]byte{}, installation{dir: filepath.Dir(caPath)}
	if caPath == "" {
		return files, nil
	}
	for _, path := range []string{i.keyFile(), i.file(inventoryFile)} {
		if text, err := os.ReadFile(path); err == nil {
			files[filepath.Base(path)] = text
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return files, nil
}
