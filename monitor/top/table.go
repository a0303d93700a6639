// Package top displays pgview in a terminal, as a report or interactively.
package top

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api/pgview"
)

// sortKeys maps the name of an order to the value by which processes are sorted, largest first.
var sortKeys = map[string]func(pgview.Process) int64{
	"age":    func(p pgview.Process) int64 { return value(p.TransactionAgeMs) },
	"cpu":    func(p pgview.Process) int64 { return value(p.UserCPU) + value(p.SystemCPU) },
	"memory": func(p pgview.Process) int64 { return value(p.PrivateMemory) },
	"pid":    func(p pgview.Process) int64 { return -int64(p.PID) },
	"read":   func(p pgview.Process) int64 { return value(p.Read) },
	"write":  func(p pgview.Process) int64 { return value(p.Write) },
}

// Orders returns the valid values of View.Sort.
func Orders() []string { return slices.Sorted(maps.Keys(sortKeys)) }

func value(v *int64) int64 {
	if v == nil {
		return -1
	}
	return *v
}

// A View selects and orders processes.
type View struct {
	Sort   string // one of Orders
	All    bool   // also show idle sessions and sleeping background processes
	Search string // show only processes with this text in some column, ignoring case
}

// An entry is a line of the process table.
type entry struct {
	pgview.Process
	depth  int  // in the lock tree
	blocks bool // another process waits for it
}

func (v View) matches(p pgview.Process) bool {
	if v.Search != "" {
		text := strings.Join(entry{Process: p}.cells(), " ")
		return strings.Contains(strings.ToLower(text), strings.ToLower(v.Search))
	}
	busy := value(p.UserCPU) > 0 || value(p.SystemCPU) > 0 || value(p.Read) > 0 || value(p.Write) > 0
	return v.All || busy || p.TransactionAgeMs != nil || len(p.BlockedBy) > 0 || p.OSState == "D" ||
		(p.Type == pgview.TypeClient && p.State != "idle")
}

// entries returns the selected processes and everything that blocks them. Each blocked process follows the first of its
// blockers to be listed. The members of a deadlock have no root, so they come last.
func (v View) entries(processes []pgview.Process) []entry {
	sorted := slices.Clone(processes)
	key := sortKeys[v.Sort]
	slices.SortStableFunc(sorted, func(a, b pgview.Process) int { return cmp.Compare(key(b), key(a)) })

	byPID := map[int]pgview.Process{}
	waiters := map[int][]pgview.Process{}
	for _, p := range sorted {
		byPID[p.PID] = p
		for _, blocker := range p.BlockedBy {
			waiters[blocker] = append(waiters[blocker], p)
		}
	}

	pending := map[int]bool{}
	var include func(pid int)
	include = func(pid int) {
		if p, ok := byPID[pid]; ok && !pending[pid] {
			pending[pid] = true
			for _, blocker := range p.BlockedBy {
				include(blocker)
			}
		}
	}
	for _, p := range sorted {
		if v.matches(p) {
			include(p.PID)
		}
	}

	var list []entry
	var add func(p pgview.Process, depth int)
	add = func(p pgview.Process, depth int) {
		if pending[p.PID] {
			delete(pending, p.PID)
			list = append(list, entry{Process: p, depth: depth, blocks: len(waiters[p.PID]) > 0})
			for _, waiter := range waiters[p.PID] {
				add(waiter, depth+1)
			}
		}
	}
	for _, p := range sorted {
		if !slices.ContainsFunc(p.BlockedBy, func(pid int) bool { return byPID[pid].PID != 0 }) {
			add(p, 0)
		}
	}
	for _, p := range sorted {
		add(p, 0)
	}
	return list
}

var processColumns = []string{
	"PID", "BLOCKED BY", "TYPE", "USR%", "SYS%", "READ/s", "WRITE/s", "MEMORY", "AGE", "WAIT", "DATABASE", "USER",
	"APPLICATION", "CLIENT", "QUERY",
}

// cells returns printable text for each of processColumns.
func (e entry) cells() []string {
	const (
		maxIndent   = 4
		maxBlockers = 2
	)

	pid := strconv.Itoa(e.PID)
	if e.depth > 0 {
		pid = strings.Repeat(" ", min(e.depth, maxIndent)-1) + "└" + pid
	}

	blockers := e.blockers()
	if len(blockers) > maxBlockers {
		blockers = append(blockers[:maxBlockers], "…")
	}

	wait := e.WaitEventType
	if e.WaitEvent != "" {
		wait += ":" + e.WaitEvent
	}
	query := e.Query
	if e.State != "active" && e.State != "" {
		query = strings.TrimSuffix(e.State+": "+query, ": ")
	}

	return []string{
		pid, strings.Join(blockers, ","), orAbsent(strings.TrimPrefix(e.Type, "client ")),
		show(e.UserCPU, integer), show(e.SystemCPU, integer), show(e.Read, size), show(e.Write, size),
		show(e.PrivateMemory, size), show(e.TransactionAgeMs, age), orAbsent(wait), orAbsent(e.Database), orAbsent(e.User),
		orAbsent(e.Application), orAbsent(e.Client), printable(query),
	}
}

func (e entry) blockers() (names []string) {
	for _, pid := range e.BlockedBy {
		if pid == 0 {
			names = append(names, "prepared")
		} else {
			names = append(names, strconv.Itoa(pid))
		}
	}
	return names
}
