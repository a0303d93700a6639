package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
)

// WriteKit writes a server's answer to path, with the files that Up has saved next to the CA certificate at caPath, and
// tells the installation. It fails with model.CodeConflict if path exists.
func WriteKit(
	ctx context.Context, c *client.Client, answer api.Kit, path, caPath string, to ...age.Recipient,
) (kit repository.Kit, err error) {
	if json.Unmarshal(answer.Content, &kit) != nil { // the error could quote a secret
		return kit, model.Errorf(model.CodeInternal, "the server has sent a malformed kit")
	}
	kit.Files, err = kitFiles(caPath)
	if err != nil {
		return kit, err
	}

	if err := repository.WriteKit(path, kit, to...); err != nil {
		return kit, err
	}
	if _, err := c.RecordKit(ctx, answer); err != nil {
		return kit, model.InFile(path+" is complete, but pgctl status does not know of it", err)
	}
	return kit, nil
}

// kitFiles returns, by name, the files that Up has saved next to the CA certificate at caPath: the installation's keys,
// still encrypted with their passphrase, and its inventory. It omits those that this machine does not have.
func kitFiles(caPath string) (map[string][]byte, error) {
	files := map[string][]byte{}
	if caPath == "" {
		return files, nil
	}

	i := installation{dir: filepath.Dir(caPath)}
	for _, path := range []string{i.keyFile(), i.file(inventoryFile)} {
		if text, err := os.ReadFile(path); err == nil {
			files[filepath.Base(path)] = text
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return files, nil
}
