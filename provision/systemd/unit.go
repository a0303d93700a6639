// Package systemd runs the PostgreSQL servers of a host in units of their own, over D-Bus. A unit is made when its
// server is started, and is gone with it: nothing is left that could start a server at boot, or by hand. That is the
// permit without which no server may start.
package systemd

import (
	"math"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/pgctl/pgctl/node/model"
)

const (
	// daemonUnit is stopped after the servers when the host is shut down, so that it can still say how they ended.
	daemonUnit = "pgctl.service"
	// stopTimeout is how long a shutdown of the host waits for a server's last checkpoint.
	stopTimeout = 5 * time.Minute
	openFiles   = 65536
	unlimited   = uint64(math.MaxUint64)
)

// Program is what a unit runs.
type Program struct {
	Path   string
	Args   []string            // without the program's name
	Env    []string            // name=value; all that it has beside what systemd adds
	Dir    string              // the data directory
	Output *os.File            // where it writes to, on both outputs
	As     *syscall.Credential // whom it runs as; nil: root
}

// Name is the unit of an instance.
func Name(instance string) string { return "pgctl-postgres@" + instance + ".service" }

// property is one of a unit's, as the D-Bus interface has them: org.freedesktop.systemd1(5).
type property struct {
	Name  string
	Value dbus.Variant
}

// execCommand is a command of a unit.
type execCommand struct {
	Path           string
	Args           []string // the program's name is the first
	IgnoreFailures bool
}

func set(name string, value any) property { return property{name, dbus.MakeVariant(value)} }

// unitProperties describes the unit of an instance's server. systemd stops it for one reason only, a shutdown of the host, and
// then as pgctl does: fast. Whoever stops or restarts it by hand is refused. What outlives a postmaster is killed.
func unitProperties(instance string, p Program, r model.Resources) []property {
	command := []string{p.Path}
	for _, arg := range p.Args {
		command = append(command, strings.ReplaceAll(arg, "$", "$$")) // or it would be taken for a variable
	}
	output := dbus.UnixFD(p.Output.Fd())
	all := []property{
		set("Description", "PostgreSQL of pgctl: "+instance),
		set("Slice", "system.slice"), // by its name it would have to share the weight of one service with all others
		set("Type", "exec"),
		set("ExecStart", []execCommand{{Path: p.Path, Args: command}}),
		set("WorkingDirectory", p.Dir),
		// The kernel's choice when memory is short is a session, not the postmaster.
		set("Environment", append([]string{"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"}, p.Env...)),
		set("OOMScoreAdjust", int32(-900)),
		set("OOMPolicy", "continue"), // PostgreSQL knows what to do when one of its processes was killed
		set("StandardOutputFileDescriptor", output),
		set("StandardErrorFileDescriptor", output),
		set("After", []string{daemonUnit, "network.target"}),
		set("RefuseManualStop", true),
		set("IgnoreOnIsolate", true), // no target wants it
		set("KillMode", "mixed"),
		set("KillSignal", int32(syscall.SIGINT)),
		set("TimeoutStopUSec", uint64(stopTimeout.Microseconds())),
		set("CollectMode", "inactive-or-failed"),
		set("LimitNOFILE", uint64(openFiles)),
		set("TasksMax", unlimited), // max_connections is the limit
	}
	if p.As != nil {
		var groups []string
		for _, id := range p.As.Groups {
			groups = append(groups, formatID(id))
		}
		all = append(all, set("User", formatID(p.As.Uid)), set("Group", formatID(p.As.Gid)), set("SupplementaryGroups", groups))
	}
	if r != (model.Resources{}) { // systemd would write a file for each of them
		all = append(all, limits(r)...)
	}
	return all
}

func formatID(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// limits are the properties that can be changed while a server runs; all of them, since what is left out keeps its
// value. There is no MemoryHigh: a server that is slowed down holds its locks, and seems to hang.
func limits(r model.Resources) []property {
	quota, memory, weight := unlimited, unlimited, unlimited
	if r.CPULimit > 0 {
		quota = uint64(r.CPULimit) * 1000 // microseconds of a second
	}
	if r.MemoryLimit > 0 {
		memory = uint64(r.MemoryLimit)
	}
	if r.CPURequest > 0 { // one processor is what a service has that asks for nothing: 100
		weight = uint64(min(max(r.CPURequest/10, 1), 10000))
	}
	return []property{
		set("CPUQuotaPerSecUSec", quota),
		set("CPUWeight", weight),
		set("IOWeight", weight),
		set("MemoryMax", memory),
	}
}
