// Package bundle collects the diagnostic archive of pgctl system debug bundle.
package bundle

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

const progressInterval = 2 * time.Second

// ProgressFunc prints one line of progress.
type ProgressFunc func(format string, args ...any)

// partSet maps file names in the archive to functions that fetch their content.
type partSet map[string]func() (any, error)

// Save writes the installation's state, events and decision views to path as a gzipped tar of JSON files, with
// secrets redacted. A part that cannot be fetched contains the error instead. Save returns the number of parts and
// their uncompressed size in bytes. It fails if the clusters cannot be listed or ctx ends, and with durable.ErrCreate
// if path cannot be created.
func Save(ctx context.Context, daemon *client.Client, path string, progress ProgressFunc) (int, int64, error) {
	clusters, err := daemon.Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return 0, 0, err
	}

	parts := partSet{
		"version.json": func() (any, error) { return daemon.Version(ctx) },
		"status.json":  func() (any, error) { return daemon.Statuses(ctx, client.ReadOptions{}) },
		"hosts.json":   func() (any, error) { return daemon.Hosts(ctx, client.ReadOptions{}) },
		"servers.json": func() (any, error) { return daemon.Servers(ctx) },
		"events.json":  func() (any, error) { return daemon.Events(ctx, "", 0) },
	}
	for _, c := range clusters.Clusters {
		parts["clusters/"+c.Name+".json"] = func() (any, error) {
			detail, err := daemon.Cluster(ctx, c.Name, client.ReadOptions{})
			detail.Cluster = *manifest.Redact(&detail.Cluster)
			detail.Manifest = ""
			return detail, err
		}
		parts["views/"+c.Name+".json"] = func() (any, error) { return daemon.View(ctx, c.Name) }
	}

	size, err := durable.WriteFunc(path, func(w io.Writer) (int64, error) {
		return writeArchive(ctx, w, parts, progress)
	})
	return len(parts), size, err
}

// writeArchive fetches and writes the parts in name order and returns their total size.
func writeArchive(ctx context.Context, w io.Writer, parts partSet, progress ProgressFunc) (int64, error) {
	zip := gzip.NewWriter(w)
	archive := tar.NewWriter(zip)

	total := int64(0)
	reportedAt := time.Now()
	names := slices.Sorted(maps.Keys(parts))
	for i, name := range names {
		if time.Since(reportedAt) > progressInterval {
			reportedAt = time.Now()
			progress("%d of %d parts ...", i, len(names))
		}

		value, err := parts[name]()
		if ctx.Err() != nil {
			return total, ctx.Err()
		}
		if err != nil {
			value = map[string]string{"error": model.Message(err)}
		}
		text, err := json.MarshalIndent(value, "", "  ")
		if err != nil {
			return total, model.Errorf(model.CodeInternal, "%s: %w", name, err)
		}

		header := &tar.Header{Name: "pgctl-bundle/" + name, Mode: 0o600, Size: int64(len(text))}
		if err := archive.WriteHeader(header); err != nil {
			return total, err
		}
		if _, err := archive.Write(text); err != nil {
			return total, err
		}
		total += header.Size
	}

	if err := archive.Close(); err != nil {
		return total, err
	}
	return total, zip.Close()
}
