package monitor

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	osprocess "github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// The processes of an idle instance wake up for timers and for pgctl's health checks. They count as working only if
// they use this much CPU time between two samples.
const (
	backgroundWork = 2 * time.Millisecond
	internalWork   = 20 * time.Millisecond // the postmaster and pgctl's own sessions
)

// notableWork is the CPU time between two samples from which a background process may be found outside its main loop.
// On a slow machine, a standby's processes need more than backgroundWork for a few commits.
const notableWork = 20 * time.Millisecond

// ticksPerSecond is USER_HZ, the unit of CPU times in /proc.
const ticksPerSecond = 100

// process tracks one process between samples.
type process struct {
	row            // current values
	published *row // copy of row in the latest snapshot; never modified
	dirty     bool // row may differ from published
	files     procFiles
	stale     bool                // the columns that come from SQL need a refresh
	client    bool                // works for a database user
	queried   bool                // SQL has been asked about it
	working   bool                // in the last interval
	settling  bool                // working in the interval before
	counters  [colWrite + 1]int64 // cumulative values of the rate columns at the last read

	onlyTitleRead bool // it has run since SQL was asked about it, but its title still said idle

	cpu       time.Duration // at the last sample
	cpuDelta  time.Duration // in the last interval
	cpuAtRead time.Duration
}

func newProcess(pid int) *process {
	return &process{row: newRow(pid), counters: [...]int64{missing, missing, missing, missing}}
}

// checkClock updates the CPU time and reports whether the process still exists.
func (p *process) checkClock() bool {
	cpu, ok := osprocess.CPUTime(p.pid)
	p.cpuDelta = cpu - p.cpu
	p.cpu = cpu
	p.settling = p.working

	switch {
	case p.client:
		p.working = p.cpuDelta != 0
	case !p.queried:
		p.working = false // may be one of pgctl's health checks
	case p.texts[colType] == pgview.TypePostmaster, p.texts[colDatabase] != "" && isInternal(p.texts[colUser]):
		p.working = p.cpuDelta >= internalWork
	default:
		p.working = p.cpuDelta >= backgroundWork
	}
	return ok
}

// sample updates the columns that come from /proc, after checkClock. It skips a sleeping process that was not working,
// unless it has run and thorough is set. It returns false if the process has exited.
func (p *process) sample(proc *procReader, interval time.Duration, thorough bool) bool {
	ran := p.cpu != p.cpuAtRead
	read := p.working || p.texts[colOSState] != "S" || (ran && (thorough || p.texts[colType] == ""))
	if p.texts[colType] != pgview.TypePostmaster {
		p.stale = p.stale || p.mayHaveChanged() || (read && ran && (thorough || !p.isDozing()))
	}
	if read {
		return p.read(proc, interval)
	}

	for column, counter := range p.counters {
		if counter != missing && p.numbers[column] != 0 {
			p.numbers[column] = 0
			p.dirty = true
		}
	}
	return true
}

// mayHaveChanged reports whether the process may have left what SQL has last seen it do or wait for. The blockers of a
// lock waiter can change while it sleeps.
func (p *process) mayHaveChanged() bool {
	return p.texts[colWaitType] == "Lock" || (p.cpuDelta != 0 && !p.isWaitingForWork())
}

// isDozing reports whether a background process runs so briefly that SQL would most likely find it in its main loop
// again.
func (p *process) isDozing() bool {
	return !p.client && p.isWaitingForWork() && p.texts[colOSState] == "S" && p.cpuDelta < notableWork
}

// isWaitingForWork reports whether the process was last seen in its main loop, or is not known to SQL at all.
func (p *process) isWaitingForWork() bool {
	wait := p.texts[colWaitType]
	pausesCheckpoint := wait == "Timeout" && p.texts[colType] == "checkpointer"
	inMainLoop := wait == "Activity" || wait == "Client" || wait == "Extension"
	return inMainLoop || pausesCheckpoint || p.texts[colType] == "logger"
}

func (p *process) read(proc *procReader, interval time.Duration) bool {
	counters := [...]int64{missing, missing, missing, missing}
	keep := p.client
	p.texts[colOSState] = ""
	p.dirty = true
	if stat, ok := parseStat(proc.read(p.pid, &p.files, statFile, keep)); ok {
		if started := p.numbers[colStarted]; stat.state == "Z" || (started != missing && started != stat.started) {
			return false // it has exited, and the PID may have been reused
		}
		p.numbers[colStarted] = stat.started
		p.texts[colOSState] = stat.state
		counters[colUserCPU] = stat.user * 100 / ticksPerSecond
		counters[colSystemCPU] = stat.system * 100 / ticksPerSecond
	} else if _, exists := osprocess.CPUTime(p.pid); !exists {
		return false
	}

	io := proc.read(p.pid, &p.files, ioFile, keep)
	counters[colRead] = parseIO(io, "\nread_bytes: ")
	counters[colWrite] = parseIO(io, "\nwrite_bytes: ")
	p.numbers[colMemory] = parseStatm(proc.read(p.pid, &p.files, statmFile, keep))

	// If earlier samples skipped the process, the last interval gets the share that corresponds to its CPU time.
	share := 1.0
	if unread := p.cpu - p.cpuAtRead; unread > 0 {
		share = float64(p.cpuDelta) / float64(unread)
	}
	for column, counter := range counters {
		p.numbers[column] = missing
		if previous := p.counters[column]; previous != missing && counter >= previous && share >= 0 {
			p.numbers[column] = int64(math.Round(float64(counter-previous) * share / interval.Seconds()))
		}
	}
	p.counters = counters
	p.cpuAtRead = p.cpu
	return true
}

// showsIdle reports whether the title of a session says that it is idle, outside of a transaction. It can block like
// processType.
func showsIdle(pid int) bool {
	title, _ := userfs.Own.ReadFilePrefix("/proc/"+strconv.Itoa(pid)+"/cmdline", 4<<10) // empty if the process has exited
	return strings.HasSuffix(strings.TrimRight(string(title), "\x00 "), " idle")
}

// processType returns the type in the title of a process, or "" for a backend that is still connecting. It is for
// processes that SQL does not describe. Reading the title blocks while the process holds its memory map locked.
func processType(pid int, instance string) string {
	title, _ := userfs.Own.ReadFilePrefix("/proc/"+strconv.Itoa(pid)+"/cmdline", 4<<10) // empty if the process has exited
	text := strings.TrimPrefix(strings.TrimPrefix(string(title), "postgres: "), instance+": ")
	for _, name := range []string{
		"archiver", "autovacuum launcher", "autovacuum worker", "background writer", "checkpointer", "io worker",
		"logger", "logical replication launcher", "startup", "walreceiver", "walsender", "walsummarizer", "walwriter",
	} {
		if strings.HasPrefix(text, name+" ") || strings.HasPrefix(text, name+"\x00") {
			return name
		}
	}
	return ""
}
