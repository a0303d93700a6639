package repository

import (
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// firstSample is the first block of a file that is compressed both ways. The blocks before it are often untypical,
	// and a smaller file would not repay a sample.
	firstSample    = 4
	sampleInterval = 64 // blocks
	// minHuffmanGain is the share of a file's stored size that Huffman coding must save.
	minHuffmanGain = 0.03
)

// blockEncoder compresses blocks into zstd frames, and chooses for each file whether their literals get Huffman coding.
// That takes up to 40% of the time. It pays for text and B-trees, but not for rows that differ mostly in random
// bytes, such as hashes or compressed values. Any zstd decoder reads both forms. It is not safe for concurrent use.
type blockEncoder struct {
	huffman, raw *zstd.Encoder
	scratch      []byte

	blocks int     // of the current file
	gain   float64 // of Huffman coding in that file: a moving average of the samples
}

var blockEncoders = sync.Pool{New: func() any {
	return &blockEncoder{huffman: newEncoder(), raw: newEncoder(zstd.WithNoEntropyCompression(true))}
}}

func newEncoder(options ...zstd.EOption) *zstd.Encoder {
	options = append(options, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithZeroFrames(true),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	e, _ := zstd.NewWriter(nil, options...) // the options are valid
	return e
}

// beginFile forgets the samples of the previous file.
func (e *blockEncoder) beginFile() { e.blocks = 0 }

// appendFrame appends a block of the current file to frames.
func (e *blockEncoder) appendFrame(frames, content []byte) []byte {
	n := e.blocks
	e.blocks++
	isSample := n%sampleInterval == firstSample
	if n > firstSample && !isSample && e.gain < minHuffmanGain {
		return e.raw.EncodeAll(content, frames)
	}

	offset := len(frames)
	frames = e.huffman.EncodeAll(content, frames)
	if !isSample {
		return frames
	}

	e.scratch = e.raw.EncodeAll(content, e.scratch[:0])
	gain := 1 - float64(len(frames)-offset)/float64(len(e.scratch))
	if n == firstSample {
		e.gain = gain
	} else {
		e.gain += (gain - e.gain) / 4
	}
	return frames
}
