package wal

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

// The flags of XLogRecordBlockHeader and XLogRecordBlockImageHeader, from PostgreSQL's access/xlogrecord.h.
const (
	forkMask     = 0x0F
	hasImage     = 0x10
	sameRelation = 0x80

	hasHole    = 0x01
	byPGLZ     = 0x04
	byLZ4      = 0x08
	byZstd     = 0x10
	compressed = byPGLZ | byLZ4 | byZstd

	mainFork   = 0
	maxBlockID = 32
)

// The IDs of the headers in a record that are not block references.
const (
	idDataShort   = 255 // XLR_BLOCK_ID_DATA_SHORT
	idDataLong    = 254 // XLR_BLOCK_ID_DATA_LONG
	idOrigin      = 253 // XLR_BLOCK_ID_ORIGIN
	idToplevelXID = 252 // XLR_BLOCK_ID_TOPLEVEL_XID
)

// Relation identifies the files of a table or index, like PostgreSQL's RelFileLocator.
type Relation struct {
	Tablespace uint32 `json:"tablespace"`
	Database   uint32 `json:"database"` // 0 for a shared catalog
	FileNode   uint32 `json:"fileNode"`
}

const relationSize = 12

func parseRelation(data []byte) Relation {
	return Relation{
		Tablespace: binary.NativeEndian.Uint32(data),
		Database:   binary.NativeEndian.Uint32(data[4:]),
		FileNode:   binary.NativeEndian.Uint32(data[8:]),
	}
}

// Block is the reference of a Record to a page of a relation. It is valid as long as the record.
type Block struct {
	Relation
	Fork   byte   // 0 is the main one
	Number uint32 // of the page in its fork

	Data []byte // whose layout depends on the kind of record

	image                  []byte
	imageFlags             byte
	holeOffset, holeLength int
	imageSize, dataSize    int
}

// Parse appends the block references of the record to blocks, and returns them with its main data. It returns neither
// for a malformed record.
func (r *Record) Parse(blocks []Block) (_ []Block, data []byte) {
	rest := r.bytes[recordHeaderSize:]
	first := len(blocks)

	// All headers come first. They announce the size of the payload that follows them.
	payload := 0
	var previous Relation
	for len(rest) > payload {
		skip := 5
		switch id := rest[0]; {
		case id == idDataShort && len(rest) >= 2:
			skip = 2
			payload += int(rest[1])
		case id == idDataLong && len(rest) >= 5:
			payload += int(binary.NativeEndian.Uint32(rest[1:]))
		case id == idOrigin:
			skip = 3
		case id == idToplevelXID:
		case id <= maxBlockID:
			blocks = slices.Grow(blocks, 1)[:len(blocks)+1]
			b := &blocks[len(blocks)-1]
			skip = b.readHeader(rest, previous)
			if skip == 0 {
				return blocks[:first], nil
			}
			previous = b.Relation
			payload += b.imageSize + b.dataSize
		default:
			return blocks[:first], nil
		}
		rest = rest[min(skip, len(rest)):]
	}
	if len(rest) != payload {
		return blocks[:first], nil
	}

	for i := first; i < len(blocks); i++ {
		b := &blocks[i]
		b.image = rest[:b.imageSize]
		b.Data = rest[b.imageSize:][:b.dataSize]
		rest = rest[b.imageSize+b.dataSize:]
	}
	return blocks, rest
}

// readHeader sets all of b but its image and data. It returns the size of the header, or 0 if that is cut off.
func (b *Block) readHeader(text []byte, previous Relation) (size int) {
	const longest = 27
	header := text
	if len(text) < longest {
		header = make([]byte, longest)
		copy(header, text)
	}
	short := func(at int) int { return int(binary.NativeEndian.Uint16(header[at:])) }

	b.Fork = header[1] & forkMask
	b.dataSize = short(2)
	b.imageSize = 0
	size = 4

	if header[1]&hasImage != 0 {
		b.imageSize = short(4)
		b.holeOffset = short(6)
		b.imageFlags = header[8]
		b.holeLength = 0
		size = 9
		switch {
		case b.imageFlags&compressed == 0:
			b.holeLength = pgdata.PageSize - b.imageSize
		case b.imageFlags&hasHole != 0:
			b.holeLength = short(9)
			size = 11
		}
	}

	b.Relation = previous
	if header[1]&sameRelation == 0 {
		b.Relation = parseRelation(header[size:])
		size += relationSize
	}

	b.Number = binary.NativeEndian.Uint32(header[size:])
	size += 4
	if size > len(text) {
		return 0
	}
	return size
}

var errBadImage = errors.New("a page image in the WAL is malformed")

var imageDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
})

// Page returns a copy of the full-page image of b, or nil if it has none. It supports every wal_compression. It fails
// if the image does not expand to exactly one page.
func (b Block) Page() (page []byte, err error) {
	if len(b.image) == 0 {
		return nil, nil
	}

	page = make([]byte, 0, pgdata.PageSize)
	switch b.imageFlags & compressed {
	case byPGLZ:
		page = expandPGLZ(page, b.image)
	case byLZ4:
		page, err = expandLZ4(b.image)
	case byZstd:
		var decoder *zstd.Decoder
		decoder, err = imageDecoder()
		if err == nil {
			page, err = decoder.DecodeAll(b.image, page)
		}
	default:
		page = append(page, b.image...)
	}

	if err != nil || b.holeLength < 0 || len(page)+b.holeLength != pgdata.PageSize || b.holeOffset > len(page) {
		return nil, errors.Join(errBadImage, err)
	}
	return slices.Insert(page, b.holeOffset, make([]byte, b.holeLength)...), nil
}

// expandLZ4 decompresses an LZ4 block. Package s2 does that only by way of its own format.
func expandLZ4(block []byte) ([]byte, error) {
	//nolint:staticcheck // deprecated with its package, but it spares a module for LZ4
	converted, size, err := new(s2.LZ4Converter).ConvertBlock(make([]byte, 0, 4*pgdata.PageSize), block)
	if err != nil || size > pgdata.PageSize {
		return nil, err
	}
	return s2.Decode(nil, append(binary.AppendUvarint(nil, uint64(size)), converted...))
}

// expandPGLZ decompresses the format of PostgreSQL's common/pg_lzcompress.c, and returns nil if it is malformed. Each
// bit of a control byte announces a literal or a match, which has a length of 4 or 12 bits and an offset of 12.
func expandPGLZ(page, rest []byte) []byte {
	for control := 1; len(rest) > 0 && len(page) <= pgdata.PageSize; control >>= 1 {
		switch {
		case control == 1:
			control = (0x100 | int(rest[0])) << 1
			rest = rest[1:]
		case control&1 == 0:
			page = append(page, rest[0])
			rest = rest[1:]
		case len(rest) < 2 || (rest[0]&0x0F == 0x0F && len(rest) < 3):
			return nil
		default:
			length := int(rest[0]&0x0F) + 3
			offset := int(rest[0]&0xF0)<<4 | int(rest[1])
			rest = rest[2:]
			if length == 18 {
				length += int(rest[0])
				rest = rest[1:]
			}

			if offset == 0 || offset > len(page) {
				return nil
			}
			for range length {
				page = append(page, page[len(page)-offset])
			}
		}
	}
	return page
}
