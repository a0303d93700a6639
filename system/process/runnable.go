package process

import "slices"

// Runnable reports whether the postmaster in dir or one of its children is running or waiting for a CPU. A process that
// is stuck on a lock, a disk or a signal is neither.
func (l Local) Runnable(dir string) bool {
	pid, _, _, running := l.Find(dir)
	return running && slices.ContainsFunc(append(ChildPIDs(pid), pid), func(pid int) bool {
		s, err := readStat(pid)
		return err == nil && s.state == 'R'
	})
}
