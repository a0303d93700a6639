package monitor

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor/history"
)

// lookup returns the latest moment and the part of it that describes the named instance.
func (s *Sampler) lookup(name string) (*moment, instanceMoment, error) {
	if m := s.latest.Load(); m != nil {
		if i, ok := m.instances[name]; ok {
			return m, i, nil
		}
	}
	return nil, instanceMoment{}, model.Errorf(model.CodeUnavailable, "%s has not been sampled yet", name).
		WithHint("try again in a second")
}

// Latest returns the most recent sample of a local instance. For some seconds afterwards, the instance is sampled as
// thoroughly as an active one. It fails with model.CodeUnavailable if the instance has not been sampled yet or is not
// on this host.
func (s *Sampler) Latest(name string) (pgview.Sample, error) {
	m, i, err := s.lookup(name)
	if err != nil {
		return pgview.Sample{}, err
	}
	i.watchedAt.Store(time.Now().UnixMilli())
	sample := i.sample(i.Target, m.time, m.host, true)
	sample.HistoryProblem = m.historyProblem
	return sample, nil
}

// Totals are the counters of an instance.
type Totals struct {
	// CPU, Read and Written cover the processes that the sampler has seen since it started.
	CPU           time.Duration
	Read, Written int64 // bytes
	// These are nil if unknown. The transactions are those of clients since the sampler started. WAL is the position that
	// was written or replayed.
	Commits, Rollbacks, WAL *int64

	ClientCPU time.Duration // the part of CPU that the backends of applications have used
	Turnover  int64         // see TurnoverSQL; 0 if unknown
}

// Totals returns the most recent counters of a local instance, which are zero if it has not been sampled.
func (s *Sampler) Totals(name string) Totals {
	_, i, _ := s.lookup(name)
	return i.totals
}

// An Overview is a sample with counters instead of processes.
type Overview struct {
	pgview.Sample
	Totals
	Team              string
	OldestTransaction time.Duration // of a client; 0 if there is none
}

// Overviews returns the most recent state of all local instances.
func (s *Sampler) Overviews() (all []Overview) {
	m := s.latest.Load()
	if m == nil {
		return nil
	}

	for _, i := range m.instances {
		o := Overview{Sample: i.sample(i.Target, m.time, m.host, false), Totals: i.totals, Team: i.Team}
		o.HistoryProblem = m.historyProblem
		for _, r := range i.rows {
			if start := r.numbers[colTransactionStart]; start != missing && r.texts[colType] == pgview.TypeClient {
				o.OldestTransaction = max(o.OldestTransaction, time.Duration(m.time-start*startUnit)*time.Millisecond)
			}
		}
		all = append(all, o)
	}
	return all
}

func (s *Sampler) reader(stream string) history.Reader {
	return history.Reader(filepath.Join(s.options.HistoryDir, stream))
}

// At returns the last sample of a local instance that was taken at or before t. It fails with model.CodeNotFound if
// there was none in the five seconds before t, or if that part of the history is damaged.
func (s *Sampler) At(name string, t time.Time) (pgview.Sample, error) {
	m, i, err := s.lookup(name)
	if err != nil {
		return pgview.Sample{}, err
	}
	if age := t.UnixMilli() - m.time; age >= 0 && age <= maxSampleAge.Milliseconds() { // may not be saved yet
		return i.sample(i.Target, m.time, m.host, true), nil
	}

	notFound := model.Errorf(model.CodeNotFound, "there is no sample of %s at %s", name, formatTime(t.UnixMilli()))
	hosts, err := s.reader(hostStream).Until(t.UnixMilli())
	var records []history.Record
	var last history.Record
	if len(hosts) > 0 {
		last = hosts[len(hosts)-1]
		records, err = s.reader(i.stream).Until(last.Time)
	}
	switch {
	case err != nil:
		return pgview.Sample{}, notFound.WithHint("%v", err)
	case len(records) == 0 || last.Time-records[len(records)-1].Time > maxRecordAge.Milliseconds():
		if oldest := s.oldest(i); oldest != nil {
			return pgview.Sample{}, notFound.WithHint("its history begins at %s", formatTime(oldest.UnixMilli()))
		}
		return pgview.Sample{}, notFound.WithHint("it has no history")
	case t.UnixMilli()-last.Time > maxSampleAge.Milliseconds():
		return pgview.Sample{}, notFound.WithHint("the last one before that is at %s", formatTime(last.Time))
	}

	var host hostRecord
	snapshot, err := decodeSnapshot(records)
	if err == nil {
		err = json.Unmarshal(last.Detail, &host)
	}
	if err != nil {
		return pgview.Sample{}, notFound.WithHint("the history is damaged: %v", err)
	}
	return snapshot.sample(i.Target, last.Time, host, true), nil
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }

// oldest returns the time from which both the host and the instance have records, or nil.
func (s *Sampler) oldest(i instanceMoment) *time.Time {
	host, hasHost := s.reader(hostStream).Oldest()
	instance, hasInstance := s.reader(i.stream).Oldest()
	if !hasHost || !hasInstance {
		return nil
	}
	return new(time.UnixMilli(max(host, instance)).UTC())
}

// sample returns the API form of s.
func (s *snapshot) sample(target Target, at int64, host hostRecord, withProcesses bool) pgview.Sample {
	sample := pgview.Sample{
		Instance:    target.Name,
		Cluster:     target.Cluster,
		Time:        time.UnixMilli(at).UTC(),
		Status:      s.Status,
		Problem:     s.Problem,
		Host:        host.Usage,
		Connections: s.connections(),
		Postgres:    s.Statistics,
		Partitions:  []pgview.Partition{},
		Processes:   []pgview.Process{},
	}

	for n, name := range []string{"data", "wal"} {
		if d := s.Directories[n]; d.Path != "" {
			partition := pgview.Partition{Type: name, Path: d.Path, FileSystem: host.FileSystems[d.Device]}
			if d.Size > 0 {
				partition.Size = &d.Size
			}
			sample.Partitions = append(sample.Partitions, partition)
		}
	}

	if withProcesses {
		for _, r := range s.rows {
			sample.Processes = append(sample.Processes, r.process(at))
		}
	}
	return sample
}

// connections counts the client backends. It returns nil unless SQL answers.
func (s *snapshot) connections() *pgview.Connections {
	if s.Status != pgview.StatusRunning || s.Statistics == nil {
		return nil
	}

	c := &pgview.Connections{Max: s.MaxConnections, Total: 1} // the sampler's own session has no row
	for _, r := range s.rows {
		if r.texts[colType] != pgview.TypeClient {
			continue
		}
		c.Total++
		if state := r.texts[colState]; state != "idle" && state != "" && state != "disabled" {
			c.Active++
		}
		if strings.HasPrefix(r.texts[colState], "idle in transaction") {
			c.IdleInTransaction++
		}
		if r.texts[colWaitType] == "Lock" {
			c.Blocked++
		}
	}
	return c
}
