package disk

// LeastWAL is the room for WAL, in bytes, with which a job can replay or write any amount of it, provided that
// checkpoints come often enough.
const LeastWAL = 4 * segment

// CopyNeed estimates the bytes that a copy of size bytes takes without its WAL, if it can share the blocks of that many
// bytes of older data. A twentieth is added for the blocks that differ, and for growth.
func CopyNeed(size, shared int64) int64 { return max(size-shared, 0) + size/20 }

// ReplayWAL returns max_wal_size in bytes for a job that replays segments of the given size. Most of the room is left
// for the data that the WAL adds.
func (b Budget) ReplayWAL(segmentSize int64) int64 {
	return max(min(b.JobRoom()/4, 2<<30), 2*segmentSize)
}

// Prefetch returns how many bytes of WAL a job may fetch ahead of its replay.
func (b Budget) Prefetch() int64 { return b.JobRoom() / 8 }

// KeptWAL returns how many bytes of WAL a job may keep for its replay, while it has yet to write data bytes.
func (b Budget) KeptWAL(data int64) int64 { return max(b.JobRoom()-data-LeastWAL, 0) / 3 }

// WriteRoom returns how many more bytes the disk takes before it is Full.
func (b Budget) WriteRoom() int64 {
	if b.Size == 0 {
		return unlimited
	}
	return max(b.Available()-b.Floor(), 0)
}

// LastRoom is like JobRoom for a job whose interruption destroys an instance. That job stops only when running
// instances are about to lack their next WAL segment.
func (b Budget) LastRoom() int64 {
	if b.Size == 0 {
		return unlimited
	}
	return max(b.Free-b.Floor()/2, 0)
}
