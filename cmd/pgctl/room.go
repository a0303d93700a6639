package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model/placement"
)

// hostWithRoom is a host as pgctl host list prints it.
type hostWithRoom struct {
	api.HostDetail
	Room *api.HostRoom `json:"room,omitempty"` // nil if the host does not report its capacity
}

func (s *session) hostsWithRoom(ctx context.Context) ([]hostWithRoom, error) {
	out, err := s.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return nil, err
	}
	rooms, err := s.api.Rooms(ctx, client.ReadOptions{})
	if err != nil {
		return nil, err
	}

	hosts := make([]hostWithRoom, len(out.Hosts))
	for n, h := range out.Hosts {
		hosts[n].HostDetail = h
		if at := slices.IndexFunc(rooms.Hosts, func(r api.HostRoom) bool { return r.Name == h.Name }); at >= 0 {
			hosts[n].Room = &rooms.Hosts[at]
		}
	}
	return hosts, nil
}

// left returns three cells with the CPUs, memory and storage that are neither reserved nor, for storage, in use.
func (h hostWithRoom) left() cells {
	if h.Room == nil {
		return cells{"-", "-", "-"}
	}

	var pools []string
	for _, p := range h.Room.Pools {
		left := unreserved(p.Allotment)
		for _, d := range h.Room.Disks {
			if slices.Contains(d.Pools, p.Name) {
				left = min(left, d.FreeBytes)
			}
		}

		text := placement.Storage(p.Name).Format(left)
		if p.Name != "" {
			text = p.Name + ": " + text
		}
		pools = append(pools, text)
	}

	return cells{
		placement.CPU.Format(unreserved(h.Room.CPU)), placement.Memory.Format(unreserved(h.Room.Memory)),
		orDash(strings.Join(pools, ", ")),
	}
}

// unreserved returns what can still be reserved. For a resource that is not checked, that is what would be left without
// overcommitting.
func unreserved(a api.Allotment) int64 {
	if a.Left == nil {
		return a.Total - a.Reserved
	}
	return *a.Left
}

// fullestDisk returns a cell with the share that is in use of the host's fullest disk.
func (h hostWithRoom) fullestDisk() string {
	if h.Room == nil || len(h.Room.Disks) == 0 {
		return "-"
	}
	d := h.Room.Disks[0]
	if d.LacksInodes() {
		return fmt.Sprintf("%d%% of inodes", d.InodePercent())
	}
	return fmt.Sprintf("%d%%", d.BytePercent())
}

// roomLines returns a label and a description for each resource of the host.
func (h hostWithRoom) roomLines() [][2]string {
	if h.Room == nil {
		return nil
	}

	describe := func(of placement.Resource, a api.Allotment) string {
		text := fmt.Sprintf("%s, %s reserved, ", of.Format(a.Total), of.Format(a.Reserved))
		if a.Left == nil {
			return text + "no limit"
		}
		return text + of.Format(*a.Left) + " left"
	}

	lines := [][2]string{
		{"cpus", describe(placement.CPU, h.Room.CPU)}, {"memory", describe(placement.Memory, h.Room.Memory)},
	}
	for _, p := range h.Room.Pools {
		of := placement.Storage(p.Name)
		lines = append(lines, [2]string{of.String(), describe(of, p.Allotment)})
	}
	for _, d := range h.Room.Disks {
		lines = append(lines, [2]string{"disk " + d.Mount, d.Describe() + ": " + d.DescribeUses(len(d.Uses))})
	}
	return lines
}
