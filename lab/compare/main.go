// Command compare injects the same faults into pgctl, Patroni with etcd, and pg_auto_failover, using the same
// hosts (lab/hosts) and client (internal/writer). It reports write gaps, lost rows and split brain. Run it
// with make bench NAME=failover.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

type options struct {
	pgctl           string
	labName         string
	record          string
	logDir          string
	systems, faults []string
	times           int
	timeout         time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 2 && args[0] == "route" { // re-executed as the lab's router
		lab, err := hosts.Open(args[1])
		if err != nil {
			return err
		}
		return hosts.RunRouter(ctx, lab)
	}

	o := options{}
	onlyTable := false
	flags := flag.NewFlagSet("compare", flag.ExitOnError)
	systems := flags.String("systems", strings.Join(systemNames(), ","), "comma-separated systems to compare")
	wanted := flags.String("faults", strings.Join(faultNames(), ","), "comma-separated faults to inject")
	flags.IntVar(&o.times, "times", 20, "number of runs per fault")
	flags.StringVar(&o.pgctl, "pgctl", "bin/pgctl", "path of a static pgctl binary")
	flags.StringVar(&o.labName, "name", "pgctl-cmp", "lab name; labs with different names can run concurrently")
	flags.StringVar(&o.record, "record", "", "append results to this file, and include its earlier runs in the table")
	flags.StringVar(&o.logDir, "evidence", "", "directory for the host logs of failed or slow runs")
	flags.DurationVar(&o.timeout, "timeout", 90*time.Second, "end a fault after this long even if writes fail")
	flags.BoolVar(&onlyTable, "table", false, "print the table for -record without running anything")
	clients := flags.Bool("clients", false, "measure real drivers during a power loss instead (make bench NAME=clients)")
	if err := flags.Parse(args); err != nil {
		return err
	}

	if *clients {
		return compareClients(ctx, o)
	}
	o.systems = strings.Split(*systems, ",")
	o.faults = strings.Split(*wanted, ",")
	if err := o.check(); err != nil {
		return err
	}

	results, err := scenario.Records[result](o.record)
	if err == nil && !onlyTable {
		var fresh []result
		fresh, err = runAll(ctx, o)
		results = append(results, fresh...)
	}
	fmt.Print(table(results), "\n", verdicts(results))
	return err
}

func (o options) check() error {
	for _, name := range o.systems {
		if !slices.Contains(systemNames(), name) {
			return fmt.Errorf("unknown system %q; choose from %s", name, strings.Join(systemNames(), ", "))
		}
	}
	for _, name := range o.faults {
		if !slices.Contains(faultNames(), name) {
			return fmt.Errorf("unknown fault %q; choose from %s", name, strings.Join(faultNames(), ", "))
		}
	}
	return nil
}

// runAll runs the selected faults on the selected systems. Each system gets a new lab.
func runAll(ctx context.Context, o options) ([]result, error) {
	var all []result
	for _, name := range o.systems {
		b := &bench{options: o, name: name, sites: []int{2, 2, 2}}
		for _, f := range faults {
			if !slices.Contains(o.faults, f.name) {
				continue
			}
			for n := 0; n < o.times && ctx.Err() == nil; n++ {
				r := b.runFault(ctx, f)
				if ctx.Err() != nil { // do not record an interrupted run as a failure
					break
				}

				logf("%s, %s, %d of %d: %s", name, f.name, n+1, o.times, r)
				all = append(all, r)
				if err := appendResult(o.record, r); err != nil {
					return all, errors.Join(err, b.down())
				}
			}
		}

		if err := b.down(); err != nil {
			return all, err
		}
	}
	return all, ctx.Err()
}

func logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, time.Now().Format("15:04:05 ")+format+"\n", args...)
}
