package main

import (
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
)

// maxManifestSize is the daemon's limit on a request body, in bytes.
const maxManifestSize = 1 << 20

func manifestsFlag() cli.Flag {
	return fileFlag("manifest `FILE`, directory tree of *.yaml, *.yml and *.json files, or - for standard input")
}

// readFiles reads a file, stdin if path is "-", or the files that a git source would read in a directory.
func readFiles(path string, stdin io.Reader) ([]fetch.File, error) {
	if path == "" {
		return nil, usageError("no manifest specified").WithHint("use -f FILE, or -f - for standard input")
	}
	if !isDirectory(path) {
		text, err := readManifest(path, stdin)
		if path == "-" {
			path = "standard input"
		}
		return []fetch.File{{Path: path, Data: text}}, err
	}

	files, err := fetch.ReadDir(path)
	if err != nil {
		return nil, usageError("%w", err).At("file")
	}
	if len(files) == 0 {
		return nil, usageError("%s contains no *.yaml, *.yml or *.json files", path).At("file")
	}
	return files, nil
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return path != "-" && err == nil && info.IsDir()
}

// readManifests is like readFiles, but fails if one of the files could not be read.
func readManifests(path string, stdin io.Reader) (all []manifest, _ error) {
	files, err := readFiles(path, stdin)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if f.Problem != "" {
			return nil, usageError("%s %s", f.Path, f.Problem)
		}
		all = append(all, manifest{name: f.Path, text: f.Data})
	}
	return all, nil
}

func readManifest(path string, stdin io.Reader) ([]byte, error) {
	from := stdin
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, usageError("cannot read input: %w", err).At("file")
		}
		defer file.Close()
		from = file
	}

	text, err := io.ReadAll(io.LimitReader(from, maxManifestSize+1))
	if err != nil {
		return nil, usageError("cannot read input: %w", err).At("file")
	}
	if len(text) > maxManifestSize {
		return nil, usageError("%s is larger than 1 MiB", path).At("file").WithHint("split it into several files")
	}
	return text, nil
}
