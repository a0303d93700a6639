package history

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/internal/untrusted"
)

// An open segment is a sequence of records:
//
//	uint32 length, uint32 CRC-32 of the rest, head, detail
//
// A sealed segment has two Zstandard frames, one with all heads and one with all details:
//
//	magic, uint32 length of the first frame, heads, details
//
// A head is a sequence of varints: time, length of the detail, number of summary values, and the values. In a sealed
// segment, time and values are differences from the previous record. Fixed-size integers are little-endian.
const magic = "pgh1"

// prefixSize is the size of the two fixed fields that begin a record of an open segment, and a sealed segment.
const prefixSize = 8

// maxDecodedSize protects against files that claim an absurd size.
const maxDecodedSize = 256 << 20

var errMalformed = errors.New("malformed data")

// A Decoder reads varints and byte strings. After the first error, its methods return zero values.
type Decoder struct {
	Data []byte // not yet read
	Err  error
}

// Int reads a signed varint.
func (d *Decoder) Int() int64 {
	v, n := binary.Varint(d.Data)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.Data = d.Data[n:]
	return v
}

// Count reads the number of following items, each of which takes at least one byte.
func (d *Decoder) Count() int {
	n := d.Int()
	if n < 0 || n > int64(len(d.Data)) {
		d.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads n bytes. The result shares memory with Data.
func (d *Decoder) Bytes(n int) []byte {
	if n < 0 || n > len(d.Data) {
		d.Fail()
		return nil
	}
	b := d.Data[:n]
	d.Data = d.Data[n:]
	return b
}

// Fail marks the data as malformed.
func (d *Decoder) Fail() {
	d.Data = nil
	d.Err = errMalformed
}

func appendHead(b []byte, r, previous Record) []byte {
	b = binary.AppendVarint(b, r.Time-previous.Time)
	b = binary.AppendVarint(b, int64(len(r.Detail)))
	b = binary.AppendVarint(b, int64(len(r.Summary)))
	for i, v := range r.Summary {
		if i < len(previous.Summary) {
			v -= previous.Summary[i]
		}
		b = binary.AppendVarint(b, v)
	}
	return b
}

func readHead(d *Decoder, previous Record) (r Record, detailSize int) {
	r.Time = previous.Time + d.Int()
	detailSize = int(d.Int())
	r.Summary = make([]int64, d.Count())
	copy(r.Summary, previous.Summary)
	for i := range r.Summary {
		r.Summary[i] += d.Int()
	}
	return r, detailSize
}

func encodeOpen(r Record) []byte {
	b := make([]byte, prefixSize, 128+len(r.Detail))
	b = appendHead(b, r, Record{})
	b = append(b, r.Detail...)
	binary.LittleEndian.PutUint32(b, uint32(len(b)-prefixSize))
	binary.LittleEndian.PutUint32(b[4:], crc32.ChecksumIEEE(b[prefixSize:]))
	return b
}

// decodeOpen returns the records of the segment that begins at start, before the first incomplete or damaged one. If an
// intact record follows that one, it is not just a torn write, and a gap takes the place of the rest.
func decodeOpen(data []byte, start int64) (records []Record) {
	gap := Record{Time: start}
	for len(data) > 0 {
		r, rest, ok := readOpen(data, start)
		if !ok {
			break
		}
		records = append(records, r)
		data = rest
		gap.Time = r.Time + 1
	}

	for offset := range data {
		if _, _, ok := readOpen(data[offset:], start); ok {
			return append(records, gap)
		}
	}
	return records
}

// readOpen decodes the record at the beginning of data.
func readOpen(data []byte, start int64) (r Record, rest []byte, ok bool) {
	if len(data) < prefixSize {
		return r, nil, false
	}

	file := Decoder{Data: data[prefixSize:]}
	d := Decoder{Data: file.Bytes(int(binary.LittleEndian.Uint32(data)))}
	// Checking the time first keeps the search for an intact record from computing a checksum at every offset.
	if at, n := binary.Varint(d.Data); n <= 0 || at < start || at-start >= maxSegmentSpan {
		return r, nil, false
	}
	if crc32.ChecksumIEEE(d.Data) != binary.LittleEndian.Uint32(data[4:]) {
		return r, nil, false
	}

	r, size := readHead(&d, Record{})
	r.Detail = d.Bytes(size)
	return r, file.Data, d.Err == nil
}

func encodeSealed(records []Record) []byte {
	var heads, details []byte
	var previous Record
	for _, r := range records {
		heads = appendHead(heads, r, previous)
		details = append(details, r.Detail...)
		previous = r
	}

	encoder, _ := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(encoder)
	b := encoder.EncodeAll(heads, []byte(magic+"\x00\x00\x00\x00"))
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)-prefixSize))
	return encoder.EncodeAll(details, b)
}

// encoders serve the streams that are sealed together. One takes megabytes and is rarely needed, so it is not kept.
var encoders = sync.Pool{New: func() any {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20),
		zstd.WithEncoderLevel(zstd.SpeedBetterCompression)) // only invalid options make it fail
	return encoder
}}

var decompressor = sync.OnceValue(func() *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxDecodedSize)) // only invalid options make it fail
	return d
})

func decompress(r io.Reader, size int64) (Decoder, error) {
	data, err := untrusted.ReadPrefix(r, min(size, maxDecodedSize))
	if err != nil {
		return Decoder{}, err
	}
	data, err = decompressor().DecodeAll(data, nil)
	return Decoder{Data: data}, err
}

// decodeSealed decompresses the details only if a record needs them.
func decodeSealed(file io.Reader, needsDetail Filter) (records []Record, err error) {
	var header [prefixSize]byte
	if _, err := io.ReadFull(file, header[:]); err != nil || string(header[:4]) != magic {
		return nil, errMalformed
	}

	heads, err := decompress(file, int64(binary.LittleEndian.Uint32(header[4:])))
	if err != nil {
		return nil, err
	}

	var previous Record
	var sizes []int
	for len(heads.Data) > 0 && len(records) < maxSegmentRecords {
		r, size := readHead(&heads, previous)
		records = append(records, r)
		sizes = append(sizes, size)
		previous = r
	}
	if heads.Err != nil || len(records) == 0 {
		return nil, errMalformed
	}
	if !slices.ContainsFunc(records, needsDetail) {
		return records, nil
	}

	details, err := decompress(file, maxDecodedSize)
	if err != nil {
		return nil, err
	}
	for n, size := range sizes {
		records[n].Detail = details.Bytes(size)
	}
	return records, details.Err
}
