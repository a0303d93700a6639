package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

func listCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list clusters", Flags: clientFlags(),
		Action: action("", func(ctx context.Context, s *session, _ []string) error {
			out, err := s.api.Clusters(ctx, client.Read{})
			if err != nil {
				return err
			}
			return s.print(out.Clusters, func(w io.Writer) {
				fmt.Fprintln(w, "NAME\tHEALTH\tVERSION\tINSTANCES\tPORT\tPRIMARY\tSUMMARY")
				for _, c := range out.Clusters {
					fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\t%s\n",
						c.Name, c.Health, c.Version, c.Instances, c.Port, dash(c.Primary), c.Summary)
				}
			})
		}),
	}
}

func showCommand() *cli.Command {
	return &cli.Command{
		Name: "show", ArgsUsage: "NAME", Usage: "show a cluster's spec, leadership and instances",
		Description: withExamples("Lists each instance with its role, timeline, LSN and replication lag.",
			"pgctl show shop",
			"pgctl show shop --manifest > shop.yaml"),
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "manifest", Usage: "print only the spec, as a manifest for pgctl apply"},
		}, clientFlags()...),
		BashComplete: completeClusters,
		Action: action("NAME", func(ctx context.Context, s *session, args []string) error {
			out, err := s.api.Cluster(ctx, args[0], client.Read{})
			if err != nil {
				return err
			}
			if s.Bool("manifest") {
				_, err = io.WriteString(s.App.Writer, out.Manifest)
				return err
			}
			return s.print(out, func(w io.Writer) { printDetail(w, out) })
		}),
	}
}

func printDetail(w io.Writer, d api.ClusterDetail) {
	c := d.Cluster
	fmt.Fprintf(w, "cluster\t%s\n", c.Name)
	if c.Team != "" {
		fmt.Fprintf(w, "team\t%s\n", c.Team)
	}
	fmt.Fprintf(w, "postgresql\t%d on port %d\n", c.Spec.Version, c.Port)
	fmt.Fprintf(w, "spec\t%d instances, revision %d\n", c.Spec.Instances, c.Revision)
	if c.Deleted != nil {
		fmt.Fprintf(w, "deleted\t%s, data is kept for %s\n", c.Deleted.At.UTC().Format(time.RFC3339), c.Deleted.Keep)
	}
	if l := d.Leadership; l != nil {
		fmt.Fprintf(w, "leadership\t%s, epoch %d, %s mode\n", l.Phase, l.Epoch, l.Mode)
		rule := l.EffectiveRule()
		fmt.Fprintf(w, "sync rule\t%d of %d standbys (version %d)\n", rule.Acks, len(rule.Standbys), rule.Version)
	}
	if config.Decodes(c.Spec.Parameters) {
		fmt.Fprintf(w, "logical slots\t%s\n", fateOfSlots(c.Spec.Version))
	}
	if len(d.Instances) == 0 {
		return
	}
	fmt.Fprintln(w, "\nINSTANCE\tROLE\tSTATE\tHOST\tDATA CENTER\tTIMELINE\tLSN\tLAG\tLAST SEEN\tNOTE")
	for _, i := range d.Instances {
		role, state, timeline, lsn, lag, heard, note := "-", "-", "-", "-", "-", "never", ""
		if l := i.Live; l != nil {
			role, state = dash(string(l.Role)), string(l.State)
			if l.Role == api.RolePrimary && !l.Open {
				state = "closed"
			}
			if l.Timeline > 0 {
				timeline, lsn = fmt.Sprint(l.Timeline), l.LSN.String()
			}
			if l.LagBytes != nil {
				lag = model.FormatBytes(*l.LagBytes)
			}
			heard = ago(l.AgeMs)
			notes := slices.DeleteFunc([]string{l.Doing, l.Problem}, func(t string) bool { return t == "" })
			note = strings.Join(notes, "; ")
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			i.Name, role, state, i.Host, dash(i.DataCenter), timeline, lsn, lag, heard, note)
	}
}

// logicalSlotNote describes what a change of primary does to logical slots in a PostgreSQL major version.
func fateOfSlots(major int) string {
	if major < config.FailoverSlots {
		return fmt.Sprintf("do not survive failover: slot synchronization requires PostgreSQL %d", config.FailoverSlots)
	}
	return "survive failover if created with failover = true"
}

// serverHeartbeatTimeout is the heartbeat age at which a Raft server counts as unreachable.
const serverSilent = 5 * time.Second

func statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", ArgsUsage: "[NAME]", Usage: "show cluster health, problems and suggested fixes",
		Description: withExamples("Exits with status 0 if healthy, 3 if degraded and 4 if down.",
			"pgctl status",
			"pgctl status shop -o json"),
		Flags:        clientFlags(),
		BashComplete: completeClusters,
		Action:       action("[NAME]", status),
	}
}

// showStatus prints the health of one or all clusters and derives the exit status from the worst.
func status(ctx context.Context, s *session, args []string) error {
	var list []api.ClusterStatus
	var value any
	if len(args) == 1 {
		out, err := s.api.Status(ctx, args[0], client.Read{})
		if err != nil {
			return err
		}
		list, value = []api.ClusterStatus{out.ClusterStatus}, out
	} else {
		out, err := s.api.Statuses(ctx, client.Read{})
		if err != nil {
			return err
		}
		list, value = out.Clusters, out
	}
	if err := s.print(value, func(w io.Writer) { printStatus(w, list) }); err != nil {
		return err
	}
	worst := api.LevelWell
	if why := s.lacksServers(ctx); why != "" {
		worst = api.LevelDegraded
		s.say("servers: degraded: %s", why)
	}
	for _, c := range list {
		if c.Health.Worse(worst) {
			worst = c.Health
		}
	}
	switch worst {
	case api.LevelDown:
		return exitError(exitDown)
	case api.LevelDegraded:
		return exitError(exitDegraded)
	}
	return nil
}

// checkQuorum returns why the Raft group has no quorum, or "" if it has one. It checks twice, because a
// daemon that has just started has not received heartbeats yet.
func (s *session) lacksServers(ctx context.Context) (why string) {
	for range 2 {
		out, err := s.api.Servers(ctx)
		if err != nil && model.CodeOf(err) != model.CodeUnavailable {
			return "" // the caller may lack permission to list servers
		}
		if why = minority(out); err != nil {
			why = "no server responds; failover is impossible without a quorum: " + model.Message(err)
		}
		if why == "" || clock.Sleep(ctx, time.Second) != nil {
			return ""
		}
	}
	return why
}

// quorumProblem returns a message if no majority of the voters is reachable. It returns "" otherwise, and if
// there is no heartbeat data.
func minority(all api.Servers) string {
	voters, there, known := 0, 0, false
	for _, v := range all.Servers {
		if v.Role == "joining" {
			continue
		}
		known = known || v.HeardMs != nil
		voters++
		if v.Role == "leader" || v.HeardMs != nil && *v.HeardMs < serverSilent.Milliseconds() {
			there++
		}
	}
	if 2*there > voters || !known {
		return ""
	}
	return fmt.Sprintf("%d of %d are reachable; failover is impossible without a quorum (see pgctl servers)",
		there, voters)
}

func printStatus(w io.Writer, list []api.ClusterStatus) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no clusters; create one with pgctl apply -f FILE")
	}
	for _, c := range list {
		fmt.Fprintf(w, "%s: %s: %s\n", c.Name, c.Health, c.Summary)
		for _, p := range c.Problems {
			fmt.Fprintf(w, "  %s: %s\n", p.Level, p.What)
			if p.Why != "" {
				fmt.Fprintf(w, "    cause        %s\n", p.Why)
			}
			if len(p.EndedBy) > 0 {
				var places []string
				for _, place := range p.EndedBy {
					places = append(places, place.String())
				}
				fmt.Fprintf(w, "    waiting for  %s\n", strings.Join(places, "; "))
			}
			if p.Do != "" {
				fmt.Fprintf(w, "    fix          %s\n", p.Do)
			}
		}
	}
}

// orDash returns text, or "-" for an empty table cell.
func dash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// formatAge formats an age in milliseconds.
func ago(ms int64) string {
	if ms < 2000 {
		return "now"
	}
	return (time.Duration(ms) * time.Millisecond).Truncate(time.Second).String() + " ago"
}
