package main

import (
	"context"
	"errors"
	"net/netip"
	"os"

	"github.com/pgctl/pgctl/lab/hosts"
)

// snapshotArguments parses NAME HOST...
func (c *cli) snapshotArguments() (name string, all []hosts.Host, err error) {
	if len(c.args) < 2 {
		return "", nil, errors.New("need the name of a snapshot and at least one host")
	}

	for _, host := range c.args[1:] {
		h, err := c.lab.Host(host)
		if err != nil {
			return "", nil, err
		}
		all = append(all, h)
	}
	return c.args[0], all, nil
}

func (c *cli) snapshot(ctx context.Context) error {
	name, all, err := c.snapshotArguments()
	if err != nil {
		return err
	}
	return c.lab.Snapshot(ctx, name, all...)
}

func (c *cli) revert(ctx context.Context) error {
	name, all, err := c.snapshotArguments()
	for _, h := range all {
		err = errors.Join(err, c.lab.Revert(ctx, name, h))
	}
	return err
}

func (c *cli) clone(ctx context.Context) error {
	if len(c.args) != 2 {
		return errors.New("usage: lab clone SNAPSHOT LAB")
	}
	router, err := routerCommand(c.args[1])
	if err != nil {
		return err
	}

	clone, err := c.lab.Clone(ctx, c.args[0], c.args[1], router)
	if err == nil {
		c.logf("the copies are off. Try: lab -name %s start h1", clone.Name)
	}
	return err
}

func (c *cli) duplicate(ctx context.Context) error {
	if len(c.args) != 3 {
		return errors.New("usage: lab duplicate SNAPSHOT HOST ADDRESS")
	}
	h, hostErr := c.lab.Host(c.args[1])
	address, addressErr := netip.ParseAddr(c.args[2])
	if err := errors.Join(hostErr, addressErr); err != nil {
		return err
	}

	duplicate, err := c.lab.Duplicate(ctx, c.args[0], h, address)
	if err == nil {
		c.logf("the copy is off. Try: lab start %s", duplicate.Name)
	}
	return err
}

func (c *cli) address(context.Context) error {
	if len(c.args) != 2 {
		return errors.New("usage: lab address HOST ADDRESS")
	}
	h, hostErr := c.lab.Host(c.args[0])
	address, addressErr := netip.ParseAddr(c.args[1])
	if err := errors.Join(hostErr, addressErr); err != nil {
		return err
	}

	_, err := c.lab.SetAddress(h, address)
	return err
}

// routerCommand returns the command line of the router of the named lab.
func routerCommand(lab string) ([]string, error) {
	self, err := os.Executable()
	return []string{self, "-name", lab, "route"}, err
}
