package model

import (
	"math"
	"time"
)

// WALAmount describes a stretch of WAL by what makes it slow to replay. An idle cluster has a long Span with few Bytes,
// because its segments are switched nearly empty.
type WALAmount struct {
	Span    int64 `json:"span"`  // the distance between its LSNs
	Bytes   int64 `json:"bytes"` // in records
	Records int64 `json:"records"`
}

// typicalRecord is the assumed length of records that nobody has counted, in bytes.
const typicalRecord = 200

// Plus returns the sum of two amounts.
func (a WALAmount) Plus(b WALAmount) WALAmount {
	return WALAmount{Span: a.Span + b.Span, Bytes: a.Bytes + b.Bytes, Records: a.Records + b.Records}
}

// Over returns WAL of the same kind as a with another span. If a is zero, its segments are assumed to be full.
func (a WALAmount) Over(span int64) WALAmount {
	if a.Span <= 0 {
		return WALAmount{Span: span, Bytes: span, Records: span / typicalRecord}
	}
	share := float64(span) / float64(a.Span)
	return WALAmount{Span: span, Bytes: int64(share * float64(a.Bytes)), Records: int64(share * float64(a.Records))}
}

// WALTally is the WAL that primaries have written from the start of the newest backup up to End.
type WALTally struct {
	WALAmount
	End LSN `json:"end"`
}

// The seconds that the parts of a restore take on two cores with a local repository. Drills scale them to a cluster's
// own hosts and repository, so that only their proportions remain.
const (
	usualFixed    = 1.0
	usualDataByte = 3e-9
	// handover is what no drill includes: archiving the last WAL, and starting the restored data as a cluster.
	handover = 1.0
)

// usualVerify returns the usual seconds for reading a from a repository and finding the target in it.
func (a WALAmount) usualVerify() float64 {
	return 0.6e-9*float64(a.Span) + 0.5e-9*float64(a.Bytes) + 0.2e-6*float64(a.Records)
}

// usualReplay returns the usual seconds for applying a.
func (a WALAmount) usualReplay() float64 {
	return 1e-9*float64(a.Span) + 4e-9*float64(a.Bytes) + 0.9e-6*float64(a.Records)
}

const (
	// leastReplay is the usualReplay below which a drill measures the start of a server rather than a rate.
	leastReplay = 1.0
	// leastData is the size around which a drill begins to measure a rate rather than the creation of files.
	leastData = 256 << 20
)

// RestoreTiming is what drills have measured, without their checks. Durations are in nanoseconds. The zero value means
// that there has been none.
type RestoreTiming struct {
	Fixed time.Duration `json:"fixed"` // depends on neither data nor WAL
	Size  int64         `json:"size"`  // of the backup, in bytes
	Data  time.Duration `json:"data"`  // for fetching, writing and syncing that

	WAL    WALAmount     `json:"wal,omitzero"`
	Verify time.Duration `json:"verify,omitempty"` // for reading that WAL before the restore
	Replay time.Duration `json:"replay,omitempty"` // for replaying it
}

// With returns t after another drill. Drills often follow a backup closely, so one displaces the earlier measurements
// of WAL only as far as it has replayed a comparable amount.
func (t RestoreTiming) With(drill RestoreTiming) RestoreTiming {
	t.Fixed = drill.Fixed
	t.Size = drill.Size
	t.Data = drill.Data
	if drill.WAL.usualReplay() < leastReplay {
		explained := time.Duration(t.walSeconds(drill.Size, drill.WAL) * float64(time.Second))
		t.Fixed += max(0, drill.Verify+drill.Replay-explained)
		return t
	}

	weight := t.WAL.usualReplay() / (t.WAL.usualReplay() + 3*drill.WAL.usualReplay())
	t.WAL = drill.WAL.Plus(t.WAL.Over(int64(weight * float64(t.WAL.Span))))
	t.Verify = drill.Verify + time.Duration(weight*float64(t.Verify))
	t.Replay = drill.Replay + time.Duration(weight*float64(t.Replay))
	return t
}

func (t RestoreTiming) hasWAL() bool { return t.WAL.usualVerify() > 0 && t.WAL.usualReplay() > 0 }

// walSeconds returns the time for verifying a, and replaying it onto size bytes of data.
func (t RestoreTiming) walSeconds(size int64, a WALAmount) float64 {
	if !t.hasWAL() {
		return t.unmeasuredWALSeconds(size, a)
	}
	return t.Verify.Seconds()*a.usualVerify()/t.WAL.usualVerify() + t.Replay.Seconds()*a.usualReplay()/t.WAL.usualReplay()
}

const (
	// slowestHost is the factor up to which slow data is blamed on the host, which then replays more slowly too. The
	// rest is blamed on the repository, which only delivers the WAL more slowly.
	slowestHost = 2.5
	// Replay takes longer by up to the share evictionCost as the data outgrows its buffers, and by half of that share at
	// evictionSize bytes.
	evictionCost = 0.4
	evictionSize = 2 << 30
)

// unmeasuredWALSeconds is walSeconds from the usual rates, and from how fast a drill has restored data.
func (t RestoreTiming) unmeasuredWALSeconds(size int64, a WALAmount) float64 {
	host := min(max(1, t.secondsPerByte()/usualDataByte), slowestHost)
	repository := max(0, t.secondsPerByte()-host*usualDataByte)
	evictions := 1 + evictionCost*float64(size)/float64(size+evictionSize)
	return host*(a.usualVerify()+evictions*a.usualReplay()) + repository*float64(a.Bytes)
}

// secondsPerByte returns the rate for data. The less a drill has restored, the closer it is to the usual one.
func (t RestoreTiming) secondsPerByte() float64 {
	return (t.Data.Seconds() + usualDataByte*leastData) / (float64(max(0, t.Size)) + leastData)
}

func (t RestoreTiming) baseSeconds(size int64) float64 {
	if t.Size <= 0 {
		return handover + usualFixed + usualDataByte*float64(size)
	}
	return handover + t.Fixed.Seconds() + max(0, t.Data.Seconds()+t.secondsPerByte()*float64(size-t.Size))
}

// Predict returns how long it takes to restore a backup of size bytes, and to replay wal.
func (t RestoreTiming) Predict(size int64, wal WALAmount) RestoreTime {
	p := RestoreTime{BaseSeconds: t.baseSeconds(size)}
	p.Seconds = p.BaseSeconds + t.walSeconds(size, wal)

	needsWALRate := wal.usualReplay() > 2*leastReplay && p.WALSeconds() > p.Seconds/4
	p.Measured = t.Covers(size) && (t.hasWAL() || !needsWALRate)
	return p
}

// Covers reports whether a drill has restored enough data to speak for a backup of size bytes.
func (t RestoreTiming) Covers(size int64) bool { return t.Size > 0 && size < 4*t.Size+leastData }

// RestoreTime predicts the time from the request for a restore until its primary accepts writes.
type RestoreTime struct {
	Seconds     float64 `json:"seconds"`
	BaseSeconds float64 `json:"baseSeconds"` // the part that remains without any WAL to replay
	// Measured is false if much of it rests on typical rates, because no drill has restored a comparable amount.
	Measured bool `json:"measured"`
}

// WALSeconds returns the part that a new backup can save.
func (p RestoreTime) WALSeconds() float64 { return p.Seconds - p.BaseSeconds }

// String returns text such as "about 4m10s" or "about 3s (not measured yet)".
func (p RestoreTime) String() string {
	d := time.Duration(max(1, math.Round(p.Seconds))) * time.Second
	switch {
	case d > 20*time.Minute:
		d = d.Round(time.Minute)
	case d > 2*time.Minute:
		d = d.Round(10 * time.Second)
	}

	if !p.Measured {
		return "about " + d.String() + " (not measured yet)"
	}
	return "about " + d.String()
}
