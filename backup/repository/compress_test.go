package repository

import (
	"bytes"
	"crypto/sha512"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// Huffman coding saves nothing of a hash, and half of its hexadecimal form.
const (
	binaryRow = "%s for standard delivery"
	textRow   = "%x for standard delivery"
)

// rowBlocks returns blocks of rows that each have another hash.
func rowBlocks(format string, blocks int) (data []byte) {
	for len(data) < blocks*datacopy.BlockSize {
		hash := sha512.Sum512(fmt.Append(nil, blocks, len(data)))
		data = fmt.Appendf(data, format, hash)
	}
	return data[:blocks*datacopy.BlockSize]
}

func TestHuffmanCodingIsUsedWhereItPays(t *testing.T) {
	e := blockEncoders.Get().(*blockEncoder)
	for _, file := range []struct {
		name string
		data []byte
		want int // blocks that Huffman coding would have made smaller
	}{
		{"text", rowBlocks(textRow, 100), 0},
		{"binary", rowBlocks(binaryRow, 100), 0},
		{"text after a binary file", rowBlocks(textRow, 20), 0},
		{
			"binary that turns into text 10 blocks before a sample",
			append(rowBlocks(binaryRow, firstSample+sampleInterval-10), rowBlocks(textRow, 150)...), 10,
		},
	} {
		e.beginFile()
		larger := 0
		for content := range slices.Chunk(file.data, datacopy.BlockSize) {
			if len(e.appendFrame(nil, content)) > len(e.huffman.EncodeAll(content, nil)) {
				larger++
			}
		}
		if larger != file.want {
			t.Errorf("%s: %d blocks lack Huffman coding, want %d", file.name, larger, file.want)
		}
	}
}

func TestZstdReadsAPack(t *testing.T) {
	if _, err := exec.LookPath("zstd"); err != nil {
		t.Skip("requires zstd; make test installs it")
	}
	s := newStore(t, Access{URL: t.TempDir()})
	binary := rowBlocks(binaryRow, 10)
	text := rowBlocks(textRow, 50)
	check(t, os.WriteFile(s.file(0), binary, 0o600))
	check(t, os.WriteFile(s.file(1), text, 0o600))
	s.backUp()
	s.restoreAll()

	packs, size := s.packs()
	decoded := must(exec.Command("zstd", append([]string{"-d", "--stdout"}, packs...)...).Output())
	if !bytes.Contains(decoded, binary) || !bytes.Contains(decoded, text) {
		t.Errorf("the %d bytes from zstd -d lack a file", len(decoded))
	}
	if limit := len(binary) + len(text)/2; size > int64(limit) {
		t.Errorf("the packs take %d bytes, want at most %d: the text has not got a coding of its own", size, limit)
	}
}
