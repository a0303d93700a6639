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
		limit, used, _ := cgroupMemory(strings.TrimSpace(line))
		if limit > 0 && limit-used < use.LeftBytes {
			use = model.MemoryUse{TotalBytes: limit, LeftBytes: max(limit-used, 0), Limited: true}
		}
	}
	return use
}

// CacheRoom is the memory in which the kernel can cache the files that a process reads, in bytes.
type CacheRoom struct {
	Host   int64 // on the host, including what is cached now
	Cgroup int64 // the same within the limit of the process's cgroup; at most Host
	Free   int64 // what can be added while a tenth of both stays unused, so that nothing is evicted
}

// RoomForCache returns the CacheRoom of a process. The result is zero if that is unknown.
func RoomForCache(pid int) CacheRoom {
	info := readKernelFile("/proc/meminfo")
	available := counter(info, "MemAvailable:") << 10
	free := (counter(info, "MemFree:") - counter(info, "MemTotal:")/10) << 10
	room := CacheRoom{Host: available, Cgroup: available, Free: max(free, 0)}

	for line := range strings.Lines(readKernelFile("/proc/" + strconv.Itoa(pid) + "/cgroup")) {
		if limit, used, cached := cgroupMemory(strings.TrimSpace(line)); limit > 0 {
			room.Cgroup = min(room.Cgroup, max(limit-used, 0))
			room.Free = min(room.Free, max(limit-limit/10-used-cached, 0))
		}
	}
	return room
}

// cgroupMemory returns the limit, or 0, the bytes that the kernel cannot reclaim, and those of the page cache for a
// line of /proc/PID/cgroup; see cgroups(7). The page cache does not count as used, since it grows up to the limit.
func cgroupMemory(line string) (limit, used, cached int64) {
	if _, path, ok := strings.Cut(line, ":memory:"); ok { // version 1
		stat := readKernelFile(filepath.Join(cgroupRoot, "memory", path, "memory.stat"))
		used = counter(stat, "total_rss") + counter(stat, "total_shmem")
		cached = counter(stat, "total_active_file") + counter(stat, "total_inactive_file")
		return counter(stat, "hierarchical_memory_limit"), used, cached
	}

	path, ok := strings.CutPrefix(line, "0::")
	if !ok {
		return 0, 0, 0
	}
	text := readKernelFile(filepath.Join(cgroupRoot, path, "memory.max"))
	limit, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil { // "max"
		return 0, 0, 0
	}
	stat := readKernelFile(filepath.Join(cgroupRoot, path, "memory.stat"))
	used = counter(stat, "anon") + counter(stat, "shmem") + counter(stat, "pagetables")
	return limit, used, counter(stat, "active_file") + counter(stat, "inactive_file")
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
