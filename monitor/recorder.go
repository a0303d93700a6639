package monitor

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/monitor/history"
	"github.com/pgctl/pgctl/system/userfs"
)

// The history has one stream for the host, with a record for every sample, and one per instance, with a record for
// every significant change. A moment consists of the last record of each.
const hostStream = "host"

const (
	// idleRecordInterval is the time after which an instance is recorded even if nothing significant has changed.
	idleRecordInterval = 10 * time.Minute
	// maxRecordAge and maxSampleAge limit how long the record of an instance and of the host remain valid.
	maxRecordAge = idleRecordInterval + time.Minute
	maxSampleAge = 5 * Interval
)

func streamName(t Target) string {
	owner := sha256.Sum256([]byte(t.Team + string(t.ClusterID)))
	return fmt.Sprintf("%s.%x", t.Name, owner[:8])
}

// recorder writes moments to the history.
type recorder struct {
	dir  string
	age  time.Duration
	size int64

	writer  *history.Writer
	streams map[string]*recordedStream
}

type recordedStream struct {
	encoder     *snapshotEncoder
	at          int64
	target      Target
	significant uint64
}

func (r *recorder) save(m *moment) (err error) {
	if r.writer == nil {
		r.writer, err = history.NewWriter(r.dir)
		if err != nil {
			return err
		}
		r.streams = map[string]*recordedStream{}
	}

	if len(m.instances) > 0 {
		err = r.append(m)
	}
	return errors.Join(err, r.writer.Trim(m.time-(r.age+maxRecordAge).Milliseconds(), r.size))
}

// append writes the host last and only if all instances were written, so that an error leaves a gap in the history
// rather than outdated instances.
func (r *recorder) append(m *moment) error {
	if err := checkFreeSpace(r.dir); err != nil {
		return err
	}

	var failure error
	for _, i := range m.instances {
		if err := r.appendInstance(i, m.time); err != nil {
			failure = err
		}
	}

	for name, s := range r.streams {
		if i, ok := m.instances[s.target.Name]; !ok || i.stream != name {
			r.writer.EndSegment(name)
			delete(r.streams, name)
		}
	}

	if failure != nil {
		return failure
	}
	return r.writer.Append(hostStream, m.time, hostSummary(m.host.Usage), func(bool) []byte {
		text, _ := json.Marshal(m.host) // all its numbers are finite
		return text
	})
}

func (r *recorder) appendInstance(i instanceMoment, at int64) error {
	s := r.streams[i.stream]
	if s == nil {
		s = &recordedStream{}
		r.streams[i.stream] = s
	}
	if s.target == i.Target && s.significant == i.significant && s.at < at && at-s.at < idleRecordInterval.Milliseconds() {
		return nil
	}

	s.target = i.Target
	s.at = 0
	err := r.writer.Append(i.stream, at, i.summary(), func(first bool) []byte {
		if first {
			s.encoder = newSnapshotEncoder()
		}
		return s.encoder.encode(i.snapshot, at)
	})
	if err != nil {
		return err
	}
	s.at = at
	s.significant = i.significant
	return nil
}

func checkFreeSpace(dir string) error {
	if space, err := userfs.Own.Space(dir); err == nil && space.Budget().JobRoom() == 0 {
		return fmt.Errorf("the %d MB that are free in %s are left to PostgreSQL", space.Free>>20, dir)
	}
	return nil
}
