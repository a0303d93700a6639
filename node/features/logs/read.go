package logs

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	maxPageSize = peer.BodyLimit / 2 // bytes of JSON after which a page ends; leaves room for one more entry
	maxScanSize = 8 << 20            // bytes of the log after which a forward read ends
	windowSize  = 128 << 10          // step of a backward read, and precision of the search for a time
	maxPattern  = 1000
)

// query selects entries of one instance: those after After, otherwise those from Since on, otherwise the last ones.
type query struct {
	Instance string    `json:"instance"`
	After    *position `json:"after,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	Grep     string    `json:"grep,omitempty"`
	Severity string    `json:"severity,omitempty"`
	Limit    int       `json:"limit"`

	// These select an incarnation of Instance. Without them, the query is for its present one.
	Cluster     string            `json:"cluster,omitempty"`
	Incarnation model.Incarnation `json:"incarnation,omitempty"`

	exporting bool
}

func (q query) isTail() bool { return q.After == nil && q.Since.IsZero() }

// filter returns the test for Grep and Severity, or an error that names the invalid one.
func (q query) filter() (func(api.LogEntry) bool, error) {
	lowest := slices.Index(api.LogSeverities, strings.ToUpper(q.Severity))
	if lowest < 0 && q.Severity != "" {
		return nil, model.Invalid("severity", "unknown severity %.40q", q.Severity).
			WithHint("use one of %s", strings.ToLower(strings.Join(api.LogSeverities, ", ")))
	}

	if len(q.Grep) > maxPattern {
		return nil, model.Invalid("grep", "the pattern is longer than %d bytes", maxPattern)
	}
	pattern, err := regexp.Compile(q.Grep)
	if err != nil {
		return nil, model.Invalid("grep", "%w", err).WithHint(`escape special characters, as in \(`)
	}

	return func(e api.LogEntry) bool {
		return slices.Index(api.LogSeverities, e.Severity) >= lowest &&
			(pattern.MatchString(e.Message) || pattern.MatchString(e.Details) || pattern.MatchString(e.Session))
	}, nil
}

// page is the answer to a query.
type page struct {
	Records []record `json:"records"` // oldest first
	Next    position `json:"next"`    // where to continue after all Records
	More    bool     `json:"more"`    // the read stopped at a limit: before the end or, for a tail, the beginning
	Gap     bool     `json:"gap"`     // After no longer exists, so the read started at the beginning
}

type record struct {
	Entry api.LogEntry `json:"entry"`
	End   position     `json:"end"`
}

func (r record) encodedSize() int {
	text, _ := json.Marshal(r) // parsePrefix ensures a valid time
	return len(text)
}

// readLog answers q from the log at path, whose time stamps are in location. A missing log is empty.
func readLog(ctx context.Context, files userfs.Files, path string, location *time.Location, q query) (page, error) {
	matches, err := q.filter()
	if err != nil {
		return page{}, err
	}

	for ctx.Err() == nil {
		file, err := openLog(files, path)
		if err != nil {
			return page{}, err
		}

		r := reading{query: q, file: file, location: location, matches: matches}
		read := r.forward
		if q.isTail() {
			read = r.tail
		}
		p, err := read(ctx)
		rotated := file.wasRotated()
		file.close()
		if !rotated {
			return p, err
		}
	}
	return page{}, ctx.Err()
}

// reading is a query on an open log.
type reading struct {
	query
	file     *logFile
	location *time.Location
	matches  func(api.LogEntry) bool
}

func (r reading) scanner(from, to int64) *scanner { return newScanner(r.file, from, to, r.location) }

// next scans one entry. It returns nil if the entry does not match, and false at the end.
func (r reading) next(s *scanner) (*record, bool) {
	e, ok := s.scan()
	if !ok || (!e.Time.IsZero() && e.Time.Before(r.Since)) || !r.matches(e) {
		return nil, ok
	}
	e.Instance = r.Instance
	return &record{Entry: e, End: r.file.positionAt(s.offset)}, true
}

func (r reading) forward(ctx context.Context) (p page, err error) {
	var start int64
	if r.After != nil {
		var found bool
		start, found = r.file.offsetOf(*r.After)
		p.Gap = !found
	} else {
		start = r.search()
	}

	s := r.scanner(start, r.file.size())
	size := 0
	for len(p.Records) < r.Limit && size < maxPageSize && s.offset-start < maxScanSize {
		if ctx.Err() != nil {
			return page{}, ctx.Err()
		}
		match, ok := r.next(s)
		if !ok {
			break
		}
		if match != nil {
			p.Records = append(p.Records, *match)
			size += match.encodedSize()
		}
	}

	p.Next = r.file.positionAt(s.offset)
	p.More = s.peek() != nil
	return p, s.err
}

// search returns the offset of an entry shortly before Since, by bisection.
func (r reading) search() int64 {
	low := int64(0)
	high := r.file.size()
	for high-low > windowSize {
		middle := (low + high) / 2
		s := r.scanner(middle, r.file.size())
		limit := high
		high = middle
		if s.align(limit) {
			start := s.offset
			if e, _ := s.scan(); !e.Time.IsZero() && e.Time.Before(r.Since) {
				low = start
				high = limit
			}
		}
	}
	return low
}

// tail reads windows of the log from the end until it has enough entries.
func (r reading) tail(ctx context.Context) (p page, err error) {
	size := 0
	end := r.file.size()
	for start := end; start > 0 && !p.More; {
		if ctx.Err() != nil {
			return page{}, ctx.Err()
		}

		limit := start
		start = max(0, start-windowSize)
		s := r.scanner(start, end)
		if start > 0 && !s.align(limit) {
			continue
		}
		isLast := end == r.file.size()
		end = s.offset

		var window []record
		for match, ok := r.next(s); ok; match, ok = r.next(s) {
			if match != nil {
				window = append(window[max(0, len(window)-r.Limit):], *match)
			}
		}
		if s.err != nil {
			return page{}, s.err
		}
		if isLast {
			p.Next = r.file.positionAt(s.offset)
		}

		for i := len(window) - 1; i >= 0 && !p.More; i-- {
			p.Records = append(p.Records, window[i])
			size += window[i].encodedSize()
			p.More = len(p.Records) >= r.Limit || size >= maxPageSize
		}
	}

	slices.Reverse(p.Records)
	return p, nil
}
