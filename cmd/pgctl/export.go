package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/output"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/kube"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
)

func exportCommand() *command {
	return selectingCommand(&command{
		Name: "export", Usage: "write the manifests of all clusters",
		Description: withExamples(
			"Prints one YAML document per cluster. With --dir, writes DIR/clusters/NAME.yaml instead, and\n"+
				"unless clusters are selected or you belong to a team, also DIR/classes/NAME.yaml, DIR/teams/NAME.yaml\n"+
				"and DIR/settings.yaml. Secrets and deleted clusters are not exported.",
			"pgctl manifest export > clusters.yaml",
			"pgctl manifest export --dir databases"),
		Flags: []cli.Flag{
			dirFlag("write files to `DIR`"),
			&cli.BoolFlag{Name: "kubernetes", Usage: "write only the clusters, as resources for the Kubernetes adapter"},
			&cli.BoolFlag{Name: "overwrite", Usage: "replace files in DIR that have other content"},
		},
		Prints: []any{[]output.Document{}, []string{}},
	}, export)
}

func export(ctx context.Context, s *session, _ []string) error {
	files, err := exportClusters(ctx, s)
	if err != nil {
		return err
	}

	if s.String("dir") == "" {
		return printExport(s, files)
	}

	if s.selector() == "" && !s.Bool("kubernetes") {
		more, err := exportInstallation(ctx, s)
		if err != nil {
			return err
		}
		files = append(files, more...)
	}
	return writeExport(s, files)
}

// printExport prints a list in JSON, and otherwise the YAML documents that pgctl apply reads.
func printExport(s *session, files []manifest) error {
	if s.format == "json" {
		documents := make([]output.Document, len(files))
		for i, f := range files {
			if err := yaml.Unmarshal(f.text, &documents[i]); err != nil {
				return err
			}
		}
		return s.print(documents, nil)
	}

	s.slowNotice.Stop()
	for _, f := range files {
		if _, err := fmt.Fprintf(s.App.Writer, "---\n%s", f.text); err != nil {
			return err
		}
	}
	return nil
}

func exportClusters(ctx context.Context, s *session) (files []manifest, err error) {
	list, err := s.api.Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return nil, err
	}

	for _, c := range list.Clusters {
		if c.Deleted {
			continue
		}

		detail, err := s.api.Cluster(ctx, c.Name, client.ReadOptions{})
		if err != nil {
			return nil, err
		}
		if manifests.IsRedacted(&detail.Cluster) {
			return nil, model.Errorf(model.CodeUnauthorized, "cluster %s has values that are hidden from viewers", c.Name).
				WithHint("export with role operator")
		}

		text := []byte(detail.Manifest)
		if s.Bool("kubernetes") {
			text, err = kube.Export(detail.Cluster)
			if err != nil {
				return nil, err
			}
		}
		files = append(files, manifest{name: "clusters/" + c.Name + ".yaml", text: text})
	}
	return files, nil
}

// exportInstallation returns the classes, the PostgresTeam resources and the settings.
func exportInstallation(ctx context.Context, s *session) (files []manifest, err error) {
	if caller, err := s.api.Caller(ctx); err != nil || caller.Team != "" { // a team could not apply them again
		return nil, err
	}

	classes, err := s.api.Classes(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range classes.Classes {
		if manifests.IsRedacted(&model.Cluster{Spec: c.Spec.Values()}) {
			return nil, model.Errorf(model.CodeUnauthorized, "class %s has values that only admins see", c.Name)
		}
		files = append(files, manifest{name: "classes/" + c.Name + ".yaml", text: []byte(c.Manifest)})
	}

	teams, err := s.api.Teams(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range teams.PostgresTeams {
		text, err := manifests.EncodeTeam(t)
		if err != nil {
			return nil, err
		}
		files = append(files, manifest{name: "teams/" + t.Name + ".yaml", text: text})
	}

	settings, err := s.api.Settings(ctx)
	if err != nil {
		return nil, err
	}
	values := map[string]json.RawMessage{}
	for _, setting := range settings.Settings {
		if setting.Key != names.SettingUpdates { // holds an encrypted key, and cannot be applied
			values[setting.Key] = setting.Value
		}
	}
	if len(values) == 0 {
		return files, nil
	}

	text, err := yaml.Marshal(map[string]any{
		"apiVersion": "acid.zalan.do/v1", "kind": "OperatorConfiguration", "configuration": values,
	})
	return append(files, manifest{name: "settings.yaml", text: text}), err
}

// writeExport writes files below --dir. Without --overwrite, it writes none if any would replace other content.
func writeExport(s *session, files []manifest) error {
	paths := []string{}
	for _, f := range files {
		path := filepath.Join(s.String("dir"), f.name)
		if old, err := os.ReadFile(path); err == nil && !slices.Equal(old, f.text) && !s.Bool("overwrite") {
			return model.Errorf(model.CodeRefused, "%s exists and has other content", path).
				WithHint("nothing was written; use --overwrite to replace it")
		}
		paths = append(paths, path)
	}

	for i, path := range paths {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return usageError("%w", err).At("dir")
		}
		if err := os.WriteFile(path, files[i].text, 0o644); err != nil {
			return usageError("%w", err).At("dir")
		}
	}

	if err := durable.SyncFileSystems(s.String("dir")); err != nil {
		return err
	}
	return s.print(paths, func(w io.Writer) { fmt.Fprintln(w, strings.Join(paths, "\n")) })
}
