// Package systemd runs each PostgreSQL instance in a transient systemd unit, using the D-Bus API. The unit
// exists only while PostgreSQL runs, so neither a reboot nor systemctl can start an instance without pgctl.
package systemd

import (
	"math"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/selinux"
)

const (
	// daemonUnit is stopped after the instances during a host shutdown, so that it can report how they
	// stopped.
	daemonUnit = "pgctl.service"
	// stopTimeout is how long a host shutdown waits for the shutdown checkpoint.
	stopTimeout = 5 * time.Minute
	openFiles   = 65536
	maxTasks    = 20_000 // far beyond any useful max_connections; others must still be able to fork
	jobWeight   = 33     // a third of the default CPUWeight and IOWeight
	unlimited   = uint64(math.MaxUint64)
)

// The scheduling priorities of jobs. A job gets a third as much CPU time as a competing process. Lower ones
// are not used, because a standby must be rebuilt even on a host that is always busy.
const (
	JobNice       = 5
	JobIOPriority = 7 // lowest level of the best-effort class; see ioprio_set(2)
)

// IsService reports whether this process runs as root under systemd, and can therefore start units.
func IsService() bool { return os.Getenv("NOTIFY_SOCKET") != "" && os.Getuid() == 0 }

// Command describes the main process of a unit.
type Command struct {
	Path       string
	Args       []string            // without argv[0]
	Env        []string            // name=value; the daemon's environment is not inherited
	Dir        string              // working directory
	Output     *os.File            // receives stdout and stderr; nil means the journal
	Credential *syscall.Credential // nil means root
	Urgent     bool                // StartJob keeps the normal priorities
	Unconfined bool                // Run keeps the normal priorities, and all rights of root
}

// UnitName returns the name of an instance's unit.
func UnitName(instance string) string { return "pgctl-postgres@" + instance + ".service" }

// property is a unit property in D-Bus form; see org.freedesktop.systemd1(5).
type property struct {
	Name  string
	Value dbus.Variant
}

// execCommand is an element of the ExecStart property.
type execCommand struct {
	Path           string
	Args           []string // including argv[0]
	IgnoreFailures bool
}

func set(name string, value any) property { return property{name, dbus.MakeVariant(value)} }

// unitProperties returns the definition of an instance's unit. systemd stops it only at host shutdown, using
// PostgreSQL's fast mode, and refuses a manual stop or restart. Processes that outlive the postmaster are
// killed.
func unitProperties(instance string, p Command, r model.Resources) []property {
	all := append(commandProperties(p),
		set("Description", "pgctl PostgreSQL instance "+instance),
		// Make the OOM killer choose a backend rather than the postmaster.
		set("Environment", []string{"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"}),
		set("OOMScoreAdjust", int32(-900)),
		set("OOMPolicy", "continue"), // the postmaster handles a killed backend itself
		set("After", []string{daemonUnit, "network.target"}),
		set("RefuseManualStop", true),
		set("PrivateMounts", true), // for MountInto
		set("KillMode", "mixed"),
		set("KillSignal", int32(syscall.SIGINT)),
		set("TimeoutStopUSec", uint64(stopTimeout.Microseconds())),
		set("LimitNOFILE", uint64(openFiles)),
		set("TasksMax", uint64(maxTasks)),
	)
	if r != (model.Resources{}) { // systemd writes a file per limit, so skip the defaults
		all = append(all, limits(r)...)
	}
	return all
}

// jobProperties returns the definition of the unit for an instance's initdb, base backup or rewind.
func jobProperties(instance string, p Command) []property {
	properties := append(commandProperties(p),
		set("Description", "pgctl initdb, base backup, rewind or upgrade of "+instance),
		set("NoNewPrivileges", true),
		set("RefuseManualStop", true), // needrestart would run the command again on half-written data
	)
	if p.Urgent {
		return properties
	}
	return append(properties, lowPriority()...)
}

// lowPriority returns the priorities of jobs. The weights apply if the kernel has the cgroup controllers, and the
// process priorities otherwise.
func lowPriority() []property {
	const bestEffort = 2 // IOPRIO_CLASS_BE
	return []property{
		set("CPUWeight", uint64(jobWeight)),
		set("IOWeight", uint64(jobWeight)),
		set("Nice", int32(JobNice)),
		set("IOSchedulingClass", int32(bestEffort)),
		set("IOSchedulingPriority", int32(JobIOPriority)),
	}
}

// commandProperties returns the properties that run p once in a unit that disappears afterwards.
func commandProperties(p Command) []property {
	command, env := commandLine(p)
	all := []property{
		set("Slice", "system.slice"), // in the template's default slice, all instances would share one CPU weight
		set("Type", "exec"),
		set("ExecStart", []execCommand{{Path: command[0], Args: command}}),
		set("Environment", env), // further such properties add to it
		set("WorkingDirectory", p.Dir),
		set("IgnoreOnIsolate", true), // the unit belongs to no target
		set("CollectMode", "inactive-or-failed"),
	}

	if selinux.IsInContext() { // or the label of the program would decide
		all = append(all, set("SELinuxContext", selinux.Context))
	}
	if p.Output != nil {
		output := dbus.UnixFD(p.Output.Fd())
		all = append(all, set("StandardOutputFileDescriptor", output), set("StandardErrorFileDescriptor", output))
	}
	if p.Credential != nil {
		var groups []string
		for _, id := range p.Credential.Groups {
			groups = append(groups, formatID(id))
		}
		all = append(all, set("User", formatID(p.Credential.Uid)), set("Group", formatID(p.Credential.Gid)),
			set("SupplementaryGroups", groups))
	}
	return append(all, sandbox(p)...)
}

func formatID(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// limits returns all resource properties, because an omitted one would keep its old value. MemoryHigh is not
// used: a throttled PostgreSQL keeps holding its locks and appears to hang.
func limits(r model.Resources) []property {
	quota := unlimited
	memory := unlimited
	weight := unlimited
	if r.CPULimit > 0 {
		quota = uint64(r.CPULimit) * 1000 // millicores to microseconds per second
	}
	if r.MemoryLimit > 0 {
		memory = uint64(r.MemoryLimit)
	}
	if r.CPURequest > 0 { // one CPU maps to the default weight of 100
		weight = uint64(min(max(r.CPURequest/10, 1), 10000))
	}

	return []property{
		set("CPUQuotaPerSecUSec", quota),
		set("CPUWeight", weight),
		set("IOWeight", weight),
		set("MemoryMax", memory),
	}
}
