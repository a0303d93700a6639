package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func editCommand() *command {
	return clientCommand(&command{
		Name: "edit", ArgsUsage: "CLUSTER", Usage: "change a cluster's manifest in an editor",
		Description: withExamples(
			"Opens the manifest in $VISUAL, $EDITOR or vi, and applies the result like pgctl apply. It fails if\n"+
				"the cluster has been changed in the meantime. An edit that is not applied is kept in a file.",
			"pgctl cluster edit shop",
			"pgctl cluster edit shop --dry-run"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Flags:   applyFlags(),
		Prints:  []any{[]api.ClusterPlan{}},
	}, editCluster)
}

func editCluster(ctx context.Context, s *session, args []string) error {
	if !isTerminal() {
		return model.Errorf(model.CodeRefused, "cannot open an editor without a terminal").
			WithHint("save the output of pgctl show %s --manifest, change it, and run pgctl apply -f FILE", args[0])
	}
	detail, err := s.api.Cluster(ctx, args[0], client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	if err := detail.Cluster.CheckManifestSource(model.Manual, s.Bool("take-over") || s.Bool("keep-source")); err != nil {
		return err
	}

	file, err := os.CreateTemp("", "pgctl-"+detail.Cluster.Name+"-*.yaml")
	if err != nil {
		return err
	}
	_, err = file.WriteString(detail.Manifest)
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}

	err = s.editAndApply(ctx, file.Name(), detail)
	rejected := err != nil && !s.result.Changed
	onlyPlanned := s.Bool("dry-run") && s.result.Changed
	if rejected || onlyPlanned {
		s.progressf("the edited manifest is kept in %s", file.Name())
		return err
	}
	_ = os.Remove(file.Name()) // the outcome of the change matters more
	return err
}

// editAndApply lets the user edit the manifest of original, which is at path.
func (s *session) editAndApply(ctx context.Context, path string, original api.ClusterDetail) error {
	if err := s.runEditor(path); err != nil {
		return err
	}
	text, err := readManifest(path, nil)
	if err != nil {
		return err
	}

	if string(text) == original.Manifest || len(bytes.TrimSpace(text)) == 0 {
		return s.print([]api.ClusterPlan{}, func(w io.Writer) { fmt.Fprintln(w, "nothing was changed") })
	}
	return s.applyManifests(ctx, []manifest{{name: path, text: text, revision: original.Cluster.Revision}})
}

// runEditor uses a shell, as git does, because the variables may include options.
func (s *session) runEditor(path string) error {
	s.slowNotice.Stop()
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"), "vi")

	process := exec.Command("sh", "-c", editor+` "$1"`, "sh", path) //nolint:gosec // the user chooses the editor
	process.Stdin = os.Stdin
	process.Stdout = os.Stdout
	process.Stderr = os.Stderr
	if s.format != "table" {
		process.Stdout = os.Stderr
	}

	if err := process.Run(); err != nil {
		return model.Errorf(model.CodeInternal, "editor %q failed: %w", editor, err).
			WithHint("nothing was changed; VISUAL or EDITOR selects the editor")
	}
	return nil
}
