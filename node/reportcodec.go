package node

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// A heartbeat has one payload per instance. Most reports stay the same apart from their ages, so a payload names a
// version of the report and includes its content only while that is new:
//
//	compactReport, 1 byte
//	version, 8 bytes, random
//	the ages listed by agesOf, each a varint of nanoseconds
//	the report with those ages zero, as JSON; optional
//
// A server that does not know a version treats the report as lost and asks for all contents.
const (
	compactReport = 1
	// contentRepeats is the number of heartbeats that carry a new content, so that packet loss rarely costs a round trip.
	contentRepeats = 3
)

const ageCount = 6

func agesOf(r *ha.Report) [ageCount]*time.Duration {
	return [...]*time.Duration{&r.HealthCheckAge, &r.FailsafeAge, &r.UnackedFor, &r.StoreAge, &r.StarvedFor, &r.ReplayLag}
}

// reportEncoder encodes the successive reports of one instance. The zero value is ready to use.
type reportEncoder struct {
	source  reportSource // of content
	content []byte
	version uint64
	sent    int // heartbeats with this version
}

// reportSource is what a report was made of, apart from its ages. The zero value is unknown.
type reportSource struct {
	publishedAt time.Duration
	portError   string
	writing     bool
	overloaded  bool
	probe       *ha.Probe // a new one each time, because it has an age of its own
}

// encode returns the payload for r. It includes the content if that is new or complete is set.
func (e *reportEncoder) encode(r ha.Report, source reportSource, complete bool) ([]byte, error) {
	var ages []byte
	for _, age := range agesOf(&r) {
		ages = binary.AppendVarint(ages, int64(*age))
		*age = 0
	}

	if source != e.source || source.publishedAt == 0 {
		if err := e.update(r); err != nil {
			return nil, err
		}
		e.source = source
	}

	payload := append(binary.BigEndian.AppendUint64([]byte{compactReport}, e.version), ages...)
	e.sent++
	if complete || e.sent <= contentRepeats {
		payload = append(payload, e.content...)
	}
	return payload, nil
}

func (e *reportEncoder) update(r ha.Report) error {
	content, err := json.Marshal(&r)
	if err == nil && !bytes.Equal(content, e.content) {
		e.content = content
		e.version = rand.Uint64()
		e.sent = 0
	}
	return err
}

// reportDecoder decodes the payloads of one host. It keeps the latest version of each instance's report.
type reportDecoder struct {
	reports  map[uint64]*ha.Report // by version
	versions map[string]uint64     // by instance
}

func newReportDecoder() *reportDecoder {
	return &reportDecoder{reports: map[uint64]*ha.Report{}, versions: map[string]uint64{}}
}

// decode returns the report in payload. Its Instance is empty if the payload is malformed, or if its content is
// missing.
func (d *reportDecoder) decode(payload []byte) (r ha.Report, missing bool) {
	const headerSize = 1 + 8
	if len(payload) < headerSize || payload[0] != compactReport {
		return r, false
	}

	version := binary.BigEndian.Uint64(payload[1:])
	rest := payload[headerSize:]
	var ages [ageCount]int64
	for i := range ages {
		var size int
		ages[i], size = binary.Varint(rest)
		if size <= 0 {
			return ha.Report{}, false
		}
		rest = rest[size:]
	}

	known := d.reports[version]
	if known == nil {
		known = &ha.Report{}
		if len(rest) == 0 || json.Unmarshal(rest, known) != nil {
			return ha.Report{}, len(rest) == 0
		}
		delete(d.reports, d.versions[known.Instance])
		d.reports[version] = known
		d.versions[known.Instance] = version
	}

	for i, age := range agesOf(known) {
		*age = time.Duration(ages[i])
	}
	return *known, false
}
