package monitor

import (
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api/pgview"
)

// hostRecord is what all instances of a host have in common at one moment. The history stores it as JSON.
type hostRecord struct {
	Usage       pgview.HostUsage             `json:"usage"`
	FileSystems map[uint64]pgview.FileSystem `json:"fileSystems,omitempty"` // by device number
}

// hostSampler reads the CPU, load, memory and pressure of the host. Files that cannot be read leave their values nil.
type hostSampler struct {
	fs           procfs.FS
	name, kernel string
	previous     *procfs.CPUStat
}

func newHostSampler(fs procfs.FS, name string) *hostSampler {
	var uname unix.Utsname
	_ = unix.Uname(&uname) // fails only for an invalid pointer
	return &hostSampler{fs: fs, name: name, kernel: unix.ByteSliceToString(uname.Release[:])}
}

func (h *hostSampler) sample() pgview.HostUsage {
	usage := pgview.HostUsage{Name: h.name, Kernel: h.kernel}
	previous := h.previous
	h.previous = nil
	if stat, err := h.fs.Stat(); err == nil {
		usage.Cores = len(stat.CPU)
		usage.BootTime = int64(stat.BootTime)
		h.previous = &stat.CPUTotal
		if previous != nil {
			usage.CPU = cpuShares(*previous, stat.CPUTotal)
		}
	}

	if load, err := h.fs.LoadAvg(); err == nil {
		usage.Load = []float64{load.Load1, load.Load5, load.Load15}
	}
	if m, err := h.fs.Meminfo(); err == nil {
		usage.Memory = &pgview.Memory{
			Total:       signed(m.MemTotalBytes),
			Free:        signed(m.MemFreeBytes),
			Available:   signed(m.MemAvailableBytes),
			Buffers:     signed(m.BuffersBytes),
			Cached:      signed(m.CachedBytes),
			Dirty:       signed(m.DirtyBytes),
			CommitLimit: signed(m.CommitLimitBytes),
			Committed:   signed(m.CommittedASBytes),
		}
	}

	pressure := pgview.Pressure{CPU: h.pressure("cpu"), Memory: h.pressure("memory"), IO: h.pressure("io")}
	if pressure != (pgview.Pressure{}) {
		usage.Pressure = &pressure
	}
	return usage
}

func (h *hostSampler) pressure(resource string) *float64 {
	stats, err := h.fs.PSIStatsForResource(resource)
	if err != nil || stats.Some == nil {
		return nil
	}
	return new(stats.Some.Avg10)
}

func signed(v *uint64) *int64 {
	if v == nil {
		return nil
	}
	return new(int64(*v))
}

// cpuShares returns the use of the CPU between two readings, or nil if no time has passed. The kernel's iowait can
// decrease; see proc_stat(5).
func cpuShares(a, b procfs.CPUStat) *pgview.CPU {
	cpu := &pgview.CPU{
		User:   b.User - a.User,
		Nice:   b.Nice - a.Nice,
		System: b.System + b.IRQ + b.SoftIRQ - a.System - a.IRQ - a.SoftIRQ,
		Idle:   b.Idle - a.Idle,
		IOWait: b.Iowait - a.Iowait,
		Steal:  b.Steal - a.Steal,
	}

	modes := []*float64{&cpu.User, &cpu.Nice, &cpu.System, &cpu.Idle, &cpu.IOWait, &cpu.Steal}
	total := 0.0
	for _, mode := range modes {
		*mode = max(*mode, 0)
		total += *mode
	}
	if total < 0.5/ticksPerSecond {
		return nil
	}

	for _, mode := range modes {
		*mode = round(100 * *mode / total)
	}
	return cpu
}
