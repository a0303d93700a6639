package fetch

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/manifest"
)

// Limits on the directory that holds the manifests.
const (
	maxEntries   = 100_000 // files and directories of any kind
	MaxFiles     = 2000
	MaxTotalSize = 8 << 20 // bytes of all manifest files
	maxPath      = 255     // bytes; also bounds the depth
)

// File is a file that may hold manifests.
type File struct {
	Path    string
	Data    []byte
	Problem string // why it was not read
}

// collector selects the manifest files among the entries of a directory tree.
type collector struct {
	files   []File
	entries int
	size    int
}

// isHidden reports whether a file or directory, such as .github, is skipped.
func isHidden(name string) bool { return strings.HasPrefix(name, ".") }

// count enforces the limits that apply to every entry.
func (c *collector) count(name string) error {
	c.entries++
	switch {
	case c.entries > maxEntries:
		return fmt.Errorf("the directory has more than %d entries; select a smaller one", maxEntries)
	case len(name) > maxPath:
		return fmt.Errorf("the path %.60q... is longer than %d bytes", name, maxPath)
	}
	return nil
}

// add considers an entry that is not a directory. A link or submodule is reported unless its extension shows that it
// stands for neither a manifest nor a directory, so that the manifests behind it are not taken to be removed.
func (c *collector) add(name string, regular bool, open func() (io.ReadCloser, error)) error {
	extension := strings.ToLower(path.Ext(name))
	isManifest := slices.Contains([]string{".yaml", ".yml", ".json"}, extension)
	file := File{Path: name}
	switch {
	case !regular && (isManifest || extension == "" || extension == ".d"):
		file.Problem = "is a link or a submodule, which pgctl does not follow"
	case !isManifest:
		return nil
	default:
		content, err := open()
		if err != nil {
			return err
		}
		defer content.Close()
		file.Data, err = untrusted.ReadPrefix(content, manifest.MaxSize+1)
		if err != nil {
			return err
		}
		if len(file.Data) > manifest.MaxSize {
			file.Data = nil
			file.Problem = fmt.Sprintf("is larger than %d KiB", manifest.MaxSize>>10)
		}
	}

	c.files = append(c.files, file)
	c.size += len(file.Data)
	if len(c.files) > MaxFiles || c.size > MaxTotalSize {
		return fmt.Errorf("the directory has more than %d files or %d MiB of YAML and JSON; select a smaller one",
			MaxFiles, MaxTotalSize>>20)
	}
	return nil
}

func (c *collector) sorted() []File {
	slices.SortFunc(c.files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	return c.files
}

// addTree collects the files of a git tree whose path is dir.
func (c *collector) addTree(repository objectReader, dir string, tree *object.Tree) error {
	for _, entry := range tree.Entries {
		name := strings.TrimPrefix(dir+"/"+entry.Name, "/")
		if err := c.count(name); err != nil {
			return err
		}
		if isHidden(entry.Name) {
			continue
		}

		if entry.Mode == filemode.Dir {
			child, err := object.GetTree(repository, entry.Hash)
			if err != nil {
				return err
			}
			if err := c.addTree(repository, name, child); err != nil {
				return err
			}
			continue
		}

		regular := entry.Mode != filemode.Symlink && entry.Mode != filemode.Submodule
		open := func() (io.ReadCloser, error) {
			blob, err := object.GetBlob(repository, entry.Hash)
			if err != nil {
				return nil, err
			}
			return blob.Reader()
		}
		if err := c.add(name, regular, open); err != nil {
			return err
		}
	}
	return nil
}

// ReadDir returns the files that [Fetch] would return if dir were committed. Their paths begin with dir. At the first
// entry that cannot be read or exceeds a limit of the directory, it returns an error with the files so far.
func ReadDir(dir string) ([]File, error) {
	var c collector
	root := os.DirFS(dir)
	//nolint:forbidigo // runs in the CLI, on the user's own files
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		switch err := c.count(name); {
		case err != nil:
			return err
		case entry.IsDir() && isHidden(entry.Name()):
			return fs.SkipDir
		case entry.IsDir() || isHidden(entry.Name()):
			return nil
		}

		open := func() (io.ReadCloser, error) { return root.Open(name) }
		return c.add(filepath.Join(dir, name), entry.Type().IsRegular(), open)
	})
	return c.sorted(), err
}
