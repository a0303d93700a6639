// Package disk is the budget of a file system: how short of space it is, how much pgctl holds in reserve, and how much
// a job may take. It performs no I/O. docs/guides/disk-space.md describes what happens at each level.
package disk

// Level says how short of bytes or inodes a disk is. Each level includes the measures of the lower ones.
type Level int

// The levels, in ascending order.
const (
	Ample  Level = iota
	Short        // WAL that nothing needs is removed early
	Scarce       // jobs, large temporary files and the WAL for absent standbys are given up
	Full         // primaries refuse writes
)

// Piece is the unit of the reserve, in bytes. Each piece is a file, and so also holds one inode.
const Piece = 1 << 20

// segment is the usual size of a WAL segment in bytes. PostgreSQL stops if it cannot create the next one.
const segment = 16 << 20

// unlimited is the room on a file system that reports no size.
const unlimited = 1 << 62

// Budget describes a file system. One that reports no size, or no inodes, is never short of them.
type Budget struct {
	Size, Free         int64 // in bytes; Free is for users other than root
	Inodes, FreeInodes int64
	InMemory           bool // it is a tmpfs

	// Owed is the number of pieces that the reserve lacks. They do not count as available, so that a release of the
	// reserve does not admit the writes that would use it up.
	Owed int64
	// Clones is true if the disk holds thin clones. Spare WAL and jobs then yield early enough to save them.
	Clones bool
}

// Floor returns the available bytes below which the disk is Full: 1% of its size, between 32 and 512 MiB.
func (b Budget) Floor() int64 { return min(max(b.Size/100, 2*segment), 512<<20) }

// inodeFloor is like Floor, for inodes.
func (b Budget) inodeFloor() int64 { return min(max(b.Inodes/100, 64), 1024) }

// Available returns the bytes that would be free with a complete reserve. The result can be negative.
func (b Budget) Available() int64 { return b.Free - b.Owed*Piece }

// CloneMargin returns how many bytes the thin clones on a disk of the given size must leave free: 5%, but of a small
// disk up to a quarter. Creating one takes twice as much.
func CloneMargin(size int64) int64 { return max(size/20, min(size/4, 2<<30)) }

// margin returns the bytes at which the first thing is lost that users would miss: their clones or their writes.
func (b Budget) margin() int64 {
	if b.Clones {
		return max(CloneMargin(b.Size), b.Floor())
	}
	return b.Floor()
}

// Level returns the level of a disk without a history.
func (b Budget) Level() Level { return max(b.byteLevel(), b.inodeLevel()) }

// LevelAfter returns the level of a disk that was at previous. Leaving a level takes half a floor more than staying out
// of it, so that the result does not flap.
func (b Budget) LevelAfter(previous Level) Level {
	cautious := b
	cautious.Free -= b.Floor() / 2
	cautious.FreeInodes -= b.inodeFloor() / 2
	return max(b.Level(), min(previous, cautious.Level()))
}

// Overdrawn reports whether a full disk has also lost the quarter of its floor in which running transactions may end.
func (b Budget) Overdrawn() bool {
	b.Free += b.Floor() / 4
	b.FreeInodes += b.inodeFloor() / 4
	return b.Level() == Full
}

// LacksInodes reports whether inodes are shorter than bytes.
func (b Budget) LacksInodes() bool { return b.inodeLevel() > b.byteLevel() }

func (b Budget) byteLevel() Level {
	if b.Size == 0 {
		return Ample
	}
	return levelOf(b.Available(), b.Floor(), b.margin())
}

func (b Budget) inodeLevel() Level {
	if b.Inodes == 0 {
		return Ample
	}
	return levelOf(b.FreeInodes-b.Owed, b.inodeFloor(), b.inodeFloor())
}

func levelOf(available, floor, margin int64) Level {
	switch {
	case available < floor:
		return Full
	case available < 2*floor:
		return Scarce
	case available < margin+3*floor:
		return Short
	}
	return Ample
}

// JobRoom returns how many more bytes a job may write. A job that finds 0 must stop.
func (b Budget) JobRoom() int64 {
	switch {
	case b.Level() >= Scarce:
		return 0
	case b.Size == 0:
		return unlimited
	}
	return max(b.Available()-b.margin()-b.Floor(), 0)
}

// Fits reports whether a job may begin to write size bytes. A fifth is added for its WAL and for growth.
func (b Budget) Fits(size int64) bool { return size+size/5 < b.JobRoom() }

// Reserve returns the number of pieces to hold for the given number of instances: a WAL segment for each and at least
// eight, but only a sixteenth of the disk, or up to a quarter of a tiny one.
func (b Budget) Reserve(instances int) int64 {
	if b.InMemory && b.Size > 1<<30 { // pieces would cost memory, which tends to run out before such a file system
		return 0
	}
	limit := max(b.Size/16, min(b.Size/4, 4*segment))
	return min(max(int64(instances), 8)*segment, limit) / Piece
}

// HasRoomForSegments reports whether PostgreSQL could create n more WAL segments now, and a few small files with each.
func (b Budget) HasRoomForSegments(n int64) bool {
	const filesPerSegment = 16
	return (b.Size == 0 || b.Free >= n*segment) && (b.Inodes == 0 || b.FreeInodes >= n*filesPerSegment)
}

// Released returns the budget as it will be once that many pieces of the reserve have been removed. A negative number
// adds pieces.
func (b Budget) Released(pieces int64) Budget {
	b.Free += pieces * Piece
	b.FreeInodes += pieces
	b.Owed += pieces
	return b
}
