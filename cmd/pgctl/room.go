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

// hostWithRoom is a host as pgctl hosts prints it.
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

// left returns three cells with the CPUs, memory and storage that can still be reserved. For a resource that is not
// checked, that is what would be left without overcommitting.
func (h hostWithRoom) left() string {
	if h.Room == nil {
		return "-\t-\t-"
	}

	format := func(of placement.Resource, a api.Allotment) string {
		if a.Left == nil {
			return of.Format(a.Total - a.Reserved)
		}
		return of.Format(*a.Left)
	}
	var pools []string
	for _, p := range h.Room.Pools {
		text := format(placement.Storage(p.Name), p.Allotment)
		if p.Name != "" {
			text = p.Name + ": " + text
		}
		pools = append(pools, text)
	}

	return format(placement.CPU, h.Room.CPU) + "\t" + format(placement.Memory, h.Room.Memory) + "\t" +
		orDash(strings.Join(pools, ", "))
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
		lines = append(lines, [2]string{of.String(), describe(of, p.Allotment) + "; about " + of.Format(p.Free) + " free"})
	}
	return lines
}
