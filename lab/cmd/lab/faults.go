package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

func (c *cli) isolate(ctx context.Context) error {
	flags := flag.NewFlagSet("isolate", flag.ContinueOnError)
	out := flags.Bool("out", false, "drop only outgoing packets")
	in := flags.Bool("in", false, "drop only incoming packets")
	if err := c.parse(flags, 1, 1); err != nil {
		return err
	}
	h, err := c.host()
	if err != nil {
		return err
	}

	direction := hosts.BothWays
	switch {
	case *out && *in:
	case *out:
		direction = hosts.Outgoing
	case *in:
		direction = hosts.Incoming
	}
	return c.lab.Isolate(ctx, h, direction)
}

// side resolves one side of a partition to its hosts. dataCenter is set if name is a data center.
func (c *cli) side(name string) (found []hosts.Host, dataCenter string, err error) {
	if name == "client" {
		return []hosts.Host{c.lab.Client()}, "", nil
	}
	if in := c.lab.HostsIn(name); len(in) > 0 {
		return in, name, nil
	}
	h, err := c.lab.Host(name)
	return []hosts.Host{h}, "", err
}

func (c *cli) cut(ctx context.Context) error {
	flags := flag.NewFlagSet("cut", flag.ContinueOnError)
	oneWay := flags.Bool("one-way", false, "drop only packets from A to B")
	span := flags.String("ports", "", "drop only packets to or from ports FIRST-LAST")
	if err := c.parse(flags, 2, 2); err != nil {
		return err
	}

	a, from, err1 := c.side(c.args[0])
	b, to, err2 := c.side(c.args[1])
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if c.args[0] == c.args[1] {
		return fmt.Errorf("%s cannot be cut from itself", c.args[0])
	}

	if from != "" && to != "" && *span == "" { // the router partitions whole data centers
		if err := c.lab.CutSites(ctx, from, to); err != nil || *oneWay {
			return err
		}
		return c.lab.CutSites(ctx, to, from)
	}

	var ports hosts.Ports
	if *span != "" {
		if _, err := fmt.Sscanf(*span, "%d-%d", &ports.First, &ports.Last); err != nil {
			return fmt.Errorf("invalid -ports, expected FIRST-LAST: %w", err)
		}
	}
	direction := hosts.BothWays
	if *oneWay {
		direction = hosts.Outgoing
	}

	for _, h := range a {
		if err := c.lab.Cut(ctx, h, b, direction, ports); err != nil {
			return err
		}
	}
	return nil
}

func (c *cli) delay(ctx context.Context) error {
	if len(c.args) < 3 || len(c.args) > 4 {
		return errors.New("usage: lab delay DC1 DC2 TIME [JITTER]")
	}

	wait, err := time.ParseDuration(c.args[2])
	if err != nil {
		return err
	}
	var jitter time.Duration
	if len(c.args) == 4 {
		jitter, err = time.ParseDuration(c.args[3])
		if err != nil {
			return err
		}
	}

	a := c.args[0]
	b := c.args[1]
	return errors.Join(c.lab.Delay(ctx, a, b, wait, jitter), c.lab.Delay(ctx, b, a, wait, jitter))
}

func (c *cli) lose(ctx context.Context) error {
	if len(c.args) != 1 {
		return errors.New("usage: lab lose PERCENT")
	}

	percent, err := strconv.ParseFloat(c.args[0], 64)
	if err != nil {
		return err
	}
	if percent < 0 || percent > 100 {
		return fmt.Errorf("percentage %v is not between 0 and 100", percent)
	}
	return c.lab.SetPacketLoss(ctx, percent)
}

func (c *cli) clock(context.Context) error {
	h, err := c.host()
	if err != nil {
		return err
	}
	if len(c.args) != 1 {
		return errors.New("usage: lab clock HOST DURATION")
	}

	ahead, err := time.ParseDuration(c.args[0])
	if err != nil {
		return err
	}
	if ahead < 0 {
		return errors.New("clock offset must not be negative; advance the other hosts instead")
	}
	return c.lab.SetClockOffset(h, ahead)
}
