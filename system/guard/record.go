package guard

import (
	"encoding/binary"
	"hash/crc32"
	"time"
)

// A slot has two records. The daemon overwrites the older one and writes its checksum last, so the other one stays
// valid if the daemon dies during the write. Integers are little-endian and strings are NUL-padded.
//
//	offset  size  field
//	     0     4  checksum of the rest
//	     4     4  format
//	     8     8  sequence number
//	    16     4  state
//	    24     8  deadline (CLOCK_BOOTTIME, ns)
//	    32     8  epoch
//	    40     4  postmaster PID
//	    48     8  postmaster start time (clock ticks since boot)
//	    56     8  device of the data directory
//	    64     8  inode of the data directory
//	    72     8  incarnation
//	    80    40  boot ID
//	   120    72  instance name
//	   192    64  cluster name
//	   256   192  cgroup
//	   448   128  end of the data directory's path, for log messages
//	   576    64  reserved for an IP address to release before the kill
const (
	recordSize   = 640
	recordFormat = 1

	stateDisarmed = 1
	stateArmed    = 2
)

// record is the decoded deadline of one instance.
type record struct {
	Sequence      uint64 // the higher of a slot's two records is current
	State         uint32
	Deadline      time.Duration // CLOCK_BOOTTIME
	Epoch         uint64
	PID           int32
	Started       uint64 // clock ticks since boot
	Device, Inode uint64 // of the data directory
	Incarnation   [8]byte
	Boot          [40]byte
	Instance      [72]byte
	Cluster       [64]byte
	Cgroup        [192]byte // relative to the cgroup v2 mount; empty if the instance has no unit
	Directory     [128]byte
	valid         bool
}

// fromBoot reports whether the record was written during the given boot.
func (r *record) fromBoot(boot string) bool { return string(cString(r.Boot[:])) == boot }

func (r *record) instance() []byte  { return cString(r.Instance[:]) }
func (r *record) directory() []byte { return cString(r.Directory[:]) }

func cString(b []byte) []byte {
	for i, c := range b {
		if c == 0 {
			return b[:i]
		}
	}
	return b
}

// encode writes the record to the mapping, checksum last.
func (r *record) encode(to []byte) {
	var b [recordSize]byte
	le := binary.LittleEndian
	le.PutUint32(b[4:], recordFormat)
	le.PutUint64(b[8:], r.Sequence)
	le.PutUint32(b[16:], r.State)
	le.PutUint64(b[24:], uint64(r.Deadline))
	le.PutUint64(b[32:], r.Epoch)
	le.PutUint32(b[40:], uint32(r.PID))
	le.PutUint64(b[48:], r.Started)
	le.PutUint64(b[56:], r.Device)
	le.PutUint64(b[64:], r.Inode)

	copy(b[72:], r.Incarnation[:])
	copy(b[80:], r.Boot[:])
	copy(b[120:], r.Instance[:])
	copy(b[192:], r.Cluster[:])
	copy(b[256:], r.Cgroup[:])
	copy(b[448:], r.Directory[:])

	le.PutUint32(to, 0)
	copy(to[4:], b[4:])
	le.PutUint32(to, checksum(b[4:]))
}

// decode reads a record and sets r.valid. It works on a copy in b because the daemon may be writing
// concurrently.
func (r *record) decode(from []byte, b *[recordSize]byte) {
	copy(b[:], from)
	le := binary.LittleEndian
	r.valid = le.Uint32(b[:]) == checksum(b[4:]) && le.Uint32(b[4:]) == recordFormat
	if !r.valid {
		return
	}

	r.Sequence = le.Uint64(b[8:])
	r.State = le.Uint32(b[16:])
	r.Deadline = time.Duration(le.Uint64(b[24:]))
	r.Epoch = le.Uint64(b[32:])
	r.PID = int32(le.Uint32(b[40:]))
	r.Started = le.Uint64(b[48:])
	r.Device = le.Uint64(b[56:])
	r.Inode = le.Uint64(b[64:])

	copy(r.Incarnation[:], b[72:])
	copy(r.Boot[:], b[80:])
	copy(r.Instance[:], b[120:])
	copy(r.Cluster[:], b[192:])
	copy(r.Cgroup[:], b[256:])
	copy(r.Directory[:], b[448:])
}

// checksum never returns 0, which marks a record that is unwritten or being written.
func checksum(b []byte) uint32 { return ^crc32.ChecksumIEEE(b) | 1 }

func appendNumber(b []byte, n uint64) []byte {
	if n >= 10 {
		b = appendNumber(b, n/10)
	}
	return append(b, byte('0'+n%10))
}
