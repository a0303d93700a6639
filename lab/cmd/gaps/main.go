// Command gaps repeatedly injects a fault into a pgctl dev playground and reports, by failover phase, how long a client
// could not write. Playground addresses are fixed, so use a separate network namespace if another one is running.
//
//	go run ./lab/cmd/gaps -fault switchover -times 20
package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

type options struct {
	binary, dir string
	faults      []string
	times       int
	hosts       int
	steps       bool
	keep        bool

	repositoryDown bool
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "gaps:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	o := options{}
	wanted := ""
	flags := flag.NewFlagSet("gaps", flag.ExitOnError)
	names := strings.Join(slices.Sorted(maps.Keys(faults)), ", ")
	flags.StringVar(&wanted, "fault", "switchover", "comma-separated faults to inject: "+names)
	flags.IntVar(&o.times, "times", 20, "number of runs per fault")
	flags.IntVar(&o.hosts, "hosts", 3, "number of hosts; three are Raft servers and run one instance each")
	flags.StringVar(&o.binary, "pgctl", "", "pgctl binary to measure (default: build from this tree)")
	flags.StringVar(&o.dir, "dir", "", "parent directory of the playground (default: the temporary directory)")
	flags.BoolVar(&o.repositoryDown, "repository-down", false, "take backups, and deny access to them during each fault")
	flags.BoolVar(&o.steps, "steps", false, "print the events and agent steps during each gap")
	flags.BoolVar(&o.keep, "keep", false, "keep the playground directory and the daemon logs")
	if err := flags.Parse(args); err != nil {
		return err
	}

	o.faults = strings.Split(wanted, ",")
	for _, name := range o.faults {
		if _, known := faults[name]; !known {
			return fmt.Errorf("unknown fault %q", name)
		}
	}

	p, err := newPlayground(ctx, o)
	if err != nil {
		return err
	}
	failure := measure(ctx, p, o)
	if err := p.stop(context.WithoutCancel(ctx), o.keep); failure == nil {
		failure = err
	}
	return failure
}

// measure runs the selected faults. It stops at the first error, lost row or split brain.
func measure(ctx context.Context, p *playground, o options) error {
	var summaries []string
	for _, name := range o.faults {
		fmt.Printf("%s\n%s\n", name, heading)
		var all []result
		for n := range o.times {
			r, err := p.runFault(ctx, faults[name])
			if err != nil {
				return fmt.Errorf("%s, run %d: %w", name, n+1, err)
			}
			fmt.Println(r.row(n + 1))
			if o.steps {
				fmt.Print(p.steps(r))
			}
			all = append(all, r)
		}
		summaries = append(summaries, summary(name, all))
	}

	fmt.Println(strings.Join(summaries, "\n"))
	return nil
}
