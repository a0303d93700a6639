package archive

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"testing"
)

// interruptingReader is empty, and calls itself when it is read.
type interruptingReader func()

func (r interruptingReader) Read([]byte) (int, error) {
	r()
	return 0, io.EOF
}

func TestOverlappingPuts(t *testing.T) {
	for second, want := range map[string]error{"a/file": fs.ErrExist, "b/file": nil, "a/fil": nil} {
		d := Dir(t.TempDir())
		err := d.Put("a/file", interruptingReader(func() {
			if err := d.Put(second, strings.NewReader("second")); err != nil {
				t.Errorf("Put(%q) = %v", second, err)
			}
		}))
		if !errors.Is(err, want) {
			t.Errorf("Put that overlaps with Put(%q) = %v, want %v", second, err, want)
		}
	}
}
