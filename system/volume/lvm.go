package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// logicalVolume is a linear LVM volume.
type logicalVolume struct {
	tools
	group, name string
}

func (l logicalVolume) qualified() string { return l.group + "/" + l.name }

func (l logicalVolume) path() string { return "/dev/" + l.qualified() }

// report runs lvs or vgs on a volume group. It returns the sizes in bytes that follow the first field, by that field.
func (t tools) report(ctx context.Context, command, group, fields string) (map[string][]int64, error) {
	output, err := t.run(ctx, t.label, "lvm", command,
		"--noheadings", "--separator", "|", "--units", "b", "--nosuffix", "--options", fields, group)

	rows := map[string][]int64{}
	for line := range strings.Lines(output) {
		columns := strings.Split(strings.TrimSpace(line), "|")
		var sizes []int64
		for _, column := range columns[1:] {
			if size, err := strconv.ParseInt(column, 10, 64); err == nil {
				sizes = append(sizes, size)
			}
		}
		if len(sizes) == strings.Count(fields, ",") { // otherwise a warning
			rows[columns[0]] = sizes
		}
	}
	return rows, err
}

// GroupSpace returns the total and the unallocated bytes of a volume group. It returns the error of run, and fails if
// vgs does not list the group.
func GroupSpace(ctx context.Context, run Runner, label, group string) (total, free int64, err error) {
	rows, err := tools{run, label}.report(ctx, "vgs", group, "vg_name,vg_size,vg_free")
	if err != nil {
		return 0, 0, err
	}
	if rows[group] == nil {
		return 0, 0, fmt.Errorf("vgs does not list volume group %s", group)
	}
	return rows[group][0], rows[group][1], nil
}

func (l logicalVolume) sizes(ctx context.Context) (map[string][]int64, error) {
	return l.report(ctx, "lvs", l.group, "lv_name,lv_size")
}

func (l logicalVolume) existing(ctx context.Context) ([]string, error) {
	rows, err := l.sizes(ctx)
	return slices.Sorted(maps.Keys(rows)), err
}

// size returns the size in LVM's metadata, or 0 if the volume does not exist.
func (l logicalVolume) size(ctx context.Context) (int64, error) {
	rows, err := l.sizes(ctx)
	if err != nil || rows[l.name] == nil {
		return 0, err
	}
	return rows[l.name][0], nil
}

func (l logicalVolume) allocate(ctx context.Context, size int64, create bool) (int64, error) {
	current, err := l.size(ctx)
	if err != nil || current >= size {
		return current, err
	}

	bytes := fmt.Sprint(size, "b")
	if create {
		err = l.exec(ctx, "lvm", "lvcreate", "--yes", "--type", "linear", "--size", bytes, "--name", l.name, l.group)
	} else {
		err = l.exec(ctx, "lvm", "lvextend", "--size", bytes, l.qualified())
	}
	if err == nil {
		return l.size(ctx) // rounded up to whole extents
	}

	if _, free, spaceErr := GroupSpace(ctx, l.run, l.label, l.group); spaceErr == nil && size-current > free {
		return 0, shortage{size - current, free}
	}
	return 0, err
}

func (l logicalVolume) mount(ctx context.Context, dir string) error {
	if err := l.exec(ctx, "lvm", "lvchange", "--activate", "y", l.qualified()); err != nil {
		return err
	}
	return l.exec(ctx, "mount", "-t", "xfs", "-o", mountOptions, l.path(), dir)
}

func (l logicalVolume) inspect(number uint64) (int64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(l.path(), &stat); err != nil || stat.Rdev != number {
		return 0, errors.Join(ignoreMissing(err), wrongDevice(l))
	}

	text, err := os.ReadFile(sysfs(number, "size"))
	if err != nil {
		return 0, err
	}
	sectors, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors * 512, err
}

// refresh is needed only if lvextend was interrupted after it had committed the metadata.
func (l logicalVolume) refresh(ctx context.Context, number uint64) error {
	active, activeErr := l.inspect(number)
	committed, err := l.size(ctx)
	if err := errors.Join(activeErr, err); err != nil || active >= committed {
		return err
	}
	return l.exec(ctx, "lvm", "lvchange", "--refresh", l.qualified())
}

func (l logicalVolume) remove(ctx context.Context) error {
	if size, err := l.size(ctx); err != nil || size == 0 {
		return err
	}
	return l.exec(ctx, "lvm", "lvremove", "--yes", l.qualified())
}
