package process

import (
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

const cgroupRoot = "/sys/fs/cgroup"

// OOMKills returns how many processes the kernel has killed for lack of memory since boot, whether that of the host or
// of a cgroup. It returns 0 if that is unknown.
func OOMKills() int64 { return counter(readKernelFile("/proc/vmstat"), "oom_kill") }

// Memory returns how much more memory a process can get, within its cgroup's limit and on the host. It ignores swap.
// The result is zero if that is unknown.
func Memory(pid int) model.MemoryUse {
	info := readKernelFile("/proc/meminfo")
	use := model.MemoryUse{TotalBytes: counter(info, "MemTotal:") << 10, LeftBytes: counter(info, "MemAvailable:") << 10}

	for line := range strings.Lines(readKernelFile("/proc/" + strconv.Itoa(pid) + "/cgroup")) {
		limit, used := cgroupMemory(strings.TrimSpace(line))
		if limit > 0 && limit-used < use.LeftBytes {
			use = model.MemoryUse{TotalBytes: limit, LeftBytes: max(limit-used, 0), Limited: true}
		}
	}
	return use
}

// cgroupMemory returns the limit, or 0, and the bytes that the kernel cannot reclaim for a line of /proc/PID/cgroup;
// see cgroups(7). The page cache does not count, since it always grows up to the limit.
func cgroupMemory(line string) (limit, used int64) {
	if _, path, ok := strings.Cut(line, ":memory:"); ok { // version 1
		stat := readKernelFile(filepath.Join(cgroupRoot, "memory", path, "memory.stat"))
		return counter(stat, "hierarchical_memory_limit"), counter(stat, "total_rss") + counter(stat, "total_shmem")
	}

	path, ok := strings.CutPrefix(line, "0::")
	if !ok {
		return 0, 0
	}
	text := readKernelFile(filepath.Join(cgroupRoot, path, "memory.max"))
	limit, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil { // "max"
		return 0, 0
	}
	stat := readKernelFile(filepath.Join(cgroupRoot, path, "memory.stat"))
	return limit, counter(stat, "anon") + counter(stat, "shmem") + counter(stat, "pagetables")
}

// readKernelFile returns "" for a file that this kernel does not have.
func readKernelFile(path string) string {
	text, _ := userfs.Own.ReadFile(path)
	return string(text)
}

// counter returns the number in the line "NAME NUMBER [kB]" of text, or 0.
func counter(text, name string) int64 {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			n, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return n
		}
	}
	return 0
}
