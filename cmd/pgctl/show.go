package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func showCommand() *command {
	return clientCommand(&command{
		Name: "show", ArgsUsage: "CLUSTER", Usage: "show a cluster's spec, leadership and instances",
		Description: withExamples("Lists each instance with its role, timeline, LSN and replication lag.",
			"pgctl show shop",
			"pgctl show shop --manifest > shop.yaml"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "manifest", Usage: "print only the spec, as a manifest for pgctl apply"},
		},
		Prints: []any{api.ClusterDetail{}, manifestDocument{}},
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.Cluster(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}

		if s.Bool("manifest") {
			return s.printManifest(out.Manifest)
		}
		return s.print(out, func(w io.Writer) { printDetail(w, out) })
	})
}

// manifestDocument is a manifest in JSON, which apply accepts too.
type manifestDocument struct {
	APIVersion string         `json:"apiVersion" yaml:"apiVersion"`
	Kind       string         `json:"kind"`
	Metadata   map[string]any `json:"metadata"`
	Spec       map[string]any `json:"spec"`
}

func (s *session) printManifest(text string) error {
	if s.format != "json" {
		_, err := io.WriteString(s.raw, text)
		return err
	}

	var document manifestDocument
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return err
	}
	return s.print(document, nil)
}

func printServices(w io.Writer, c *model.Cluster) {
	for _, s := range model.Services {
		if port := c.PortOf(s); s.Pooled() && port != 0 {
			rowf(w, "%s\t%s mode on port %d\n", s, c.Spec.Pooler.Mode, port)
		}
	}

	for _, v := range c.Status.VirtualIPs {
		holder := ""
		if v.Host != "" {
			holder = " on " + v.Host
		}
		rowf(w, "virtual IP\t%s for the %s%s\n", v.Address, v.Service, holder)
	}
}

func printDetail(w io.Writer, d api.ClusterDetail) {
	c := d.Cluster
	rowf(w, "cluster\t%s\n", c.Name)
	if c.Namespace != "" {
		rowf(w, "namespace\t%s\n", c.Namespace)
	}
	if c.Team != "" {
		rowf(w, "team\t%s\n", c.Team)
	}
	if c.Spec.Class != "" {
		rowf(w, "class\t%s\n", c.Spec.Class)
	}
	if c.Source != model.Manual {
		rowf(w, "source\t%s\n", c.Source)
	}

	if c.UpgradePending() {
		rowf(w, "upgrade\tto %d: %s\n", c.Status.Upgrade.To, c.Status.Upgrade.Phase)
		c.Spec.Version = c.Status.Upgrade.From
	}
	rowf(w, "postgresql\t%d on port %d\n", c.Spec.Version, c.Status.Port)
	printReleases(w, d.Instances)
	if c.Status.OSUser != 0 {
		rowf(w, "OS user\t%s\n", c.Status.OSUser.Name())
	}
	printServices(w, &c)
	rowf(w, "spec\t%s, revision %d\n", english.Plural(c.Spec.Instances, "instance", ""), c.Revision)
	if c.Deleted != nil {
		rowf(w, "deleted\t%s, data is kept for %s\n", c.Deleted.At.UTC().Format(time.RFC3339), c.Deleted.Keep)
	}

	if l := d.Leadership; l != nil {
		rowf(w, "leadership\t%s, epoch %d, %s mode\n", l.Phase, l.Epoch, l.Mode)
		rule := l.EffectiveRule()
		rowf(w, "sync rule\t%d of %d standbys (version %d)\n", rule.Acks, len(rule.Standbys), rule.Version)
	}
	for _, i := range d.Instances {
		if i.Live != nil && i.Live.DivergedWAL != nil {
			rowf(w, "diverged WAL\t%s: %s on %s\n", i.Name, i.Live.DivergedWAL, i.Host)
		}
	}

	printOrigins(w, &c)
	if len(d.Instances) == 0 {
		return
	}
	fmt.Fprintln(w, "\nINSTANCE\tROLE\tSTATE\tHOST\tDATA CENTER\tTIMELINE\tLSN\tLAG\tLAST SEEN\tNOTE")
	for _, i := range d.Instances {
		printInstanceRow(w, i, d.Leadership)
	}
}

func printReleases(w io.Writer, instances []api.InstanceDetail) {
	var live []api.LiveStatus
	for _, i := range instances {
		if i.Live != nil {
			live = append(live, *i.Live)
		}
	}

	running := api.InstancesByRelease(live)
	for _, version := range slices.Sorted(maps.Keys(running)) {
		rowf(w, "release\t%s on %s\n", version, strings.Join(running[version], ", "))
	}
}

// printInstanceRow prints a row of the table of instances. leadership may be nil.
func printInstanceRow(w io.Writer, i api.InstanceDetail, leadership *model.Leadership) {
	role := "-"
	state := "-"
	timeline := "-"
	lsn := "-"
	lag := "-"
	lastSeen := "never"
	note := ""

	if l := i.Live; l != nil {
		role = orDash(string(l.Role))
		state = string(l.State)
		if l.Role == api.RolePrimary && !l.Open {
			state = "closed"
		}
		anotherLeads := leadership != nil && leadership.Primary != "" && leadership.Primary != i.Incarnation
		if l.Role == api.RolePrimary && anotherLeads {
			role = "former primary"
		}

		if l.Timeline > 0 {
			timeline = fmt.Sprint(l.Timeline)
			lsn = l.LSN.String()
		}
		if l.LagBytes != nil {
			lag = model.FormatBytes(*l.LagBytes)
		}

		lastSeen = formatAge(l.AgeMs)
		notes := slices.DeleteFunc([]string{l.Activity, l.Problem}, func(t string) bool { return t == "" })
		note = strings.Join(notes, "; ")
	}

	rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
		i.Name, role, state, i.Host, orDash(i.DataCenter), timeline, lsn, lag, lastSeen, note)
}
