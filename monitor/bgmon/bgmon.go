// Package bgmon converts samples to the JSON shape of bg_mon, the monitoring extension in Zalando's Spilo image, so
// that tools written for it can read pgctl's data.
//
// As in bg_mon, sizes are in KiB and idle sessions are left out unless they block another. Keys for which the sampler
// has no value are absent; these include cgroup, databases and net_stats.
package bgmon

import (
	"maps"
	"strings"

	"github.com/pgctl/pgctl/api/pgview"
)

// An Object is a JSON object.
type Object map[string]any

// Convert returns s as a bg_mon document.
func Convert(s pgview.Sample) Object {
	postgres := Object{}
	disks := Object{}
	for _, p := range s.Partitions {
		disks[p.Type] = disk(p)
		if p.Type == "data" {
			postgres["data_directory"] = p.Path
		}
	}

	if c := s.Connections; c != nil {
		postgres["connections"] = Object{
			"max": c.Max, "total": c.Total, "idle_in_transaction": c.IdleInTransaction, "active": c.Active,
		}
	}
	if st := s.Postgres; st != nil {
		postgres["version"] = st.Version
		postgres["start_time"] = st.StartTime.Unix()
		postgres["role"] = "master"
		postgres["wal"] = present(Object{"written": kib(st.WAL)})
		if st.Role == "standby" {
			postgres["role"] = "replica"
			postgres["wal"] = present(Object{"replay": kib(st.WAL)})
		}
	}

	return present(Object{
		"hostname":     s.Host.Name,
		"time":         s.Time.UnixMilli(),
		"sysname":      "Linux: " + s.Host.Kernel,
		"cpu_cores":    nonZero(s.Host.Cores),
		"postgresql":   postgres,
		"system_stats": system(s),
		"disk_stats":   disks,
		"processes":    processes(s.Processes),
	})
}

func system(s pgview.Sample) Object {
	o := Object{}
	if s.Host.BootTime != 0 {
		o["uptime"] = s.Time.Unix() - s.Host.BootTime
	}
	if s.Host.Load != nil {
		o["load_average"] = s.Host.Load
	}
	if s.Host.CPU != nil {
		o["cpu"] = s.Host.CPU // has the same keys
	}
	if m := s.Host.Memory; m != nil {
		o["memory"] = present(Object{
			"total": kib(m.Total), "free": kib(m.Free), "buffers": kib(m.Buffers), "cached": kib(m.Cached),
			"dirty":      kib(m.Dirty),
			"overcommit": present(Object{"commit_limit": kib(m.CommitLimit), "committed_as": kib(m.Committed)}),
		})
	}
	return o
}

func disk(p pgview.Partition) Object {
	return Object{
		"directory": present(Object{"name": p.Path, "size": kib(p.Size)}),
		"device": present(Object{
			"name":  nonZero(p.Device),
			"space": present(Object{"total": kib(p.Total), "left": kib(p.Free)}),
			"io":    present(Object{"read": kib(p.Read), "write": kib(p.Write), "await": value(p.AwaitMs)}),
		}),
	}
}

func processes(all []pgview.Process) []Object {
	blockers := map[int]bool{}
	for _, p := range all {
		for _, pid := range p.BlockedBy {
			blockers[pid] = true
		}
	}

	list := []Object{}
	for _, p := range all {
		if p.Type == pgview.TypePostmaster || (p.Type == pgview.TypeClient && p.State == "idle" && !blockers[p.PID]) {
			continue
		}
		list = append(list, process(p))
	}
	return list
}

func process(p pgview.Process) Object {
	o := Object{
		"pid": p.PID, "parent_pid": nonZero(p.Leader), "type": nonZero(strings.TrimPrefix(p.Type, "client ")),
		"state": nonZero(p.OSState), "uss": kib(p.PrivateMemory),
		"cpu":      present(Object{"user": value(p.UserCPU), "system": value(p.SystemCPU)}),
		"io":       present(Object{"read": kib(p.Read), "write": kib(p.Write)}),
		"database": nonZero(p.Database), "username": nonZero(p.User), "query": nonZero(p.Query),
		"wait_event_type": nonZero(p.WaitEventType), "wait_event": nonZero(p.WaitEvent),
	}

	if strings.HasPrefix(p.State, "idle") {
		o["query"] = p.State
	}
	if p.TransactionAgeMs != nil {
		o["age"] = *p.TransactionAgeMs / 1000
	}

	var blockers []int
	for _, pid := range p.BlockedBy {
		if pid != 0 { // bg_mon does not list prepared transactions
			blockers = append(blockers, pid)
		}
	}
	if blockers != nil {
		o["locked_by"] = blockers
	}
	return present(o)
}

// present removes the keys whose values are nil.
func present(o Object) Object {
	maps.DeleteFunc(o, func(_ string, v any) bool { return v == nil })
	return o
}

func kib(bytes *int64) any {
	if bytes == nil {
		return nil
	}
	return *bytes >> 10
}

func value[T any](p *T) any {
	if p == nil {
		return nil
	}
	return *p
}

func nonZero[T comparable](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}
