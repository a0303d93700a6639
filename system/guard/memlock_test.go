package guard

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// The dynamic linker writes to a private file mapping and then makes it read-only.
func TestRelocatedPagesAreNotReleased(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file, err := os.Open("/bin/sh")
	check(err)
	defer file.Close()
	page, err := unix.Mmap(int(file.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
	check(err)
	defer func() { check(unix.Munmap(page)) }()
	page[0] = 'r'
	check(unix.Mprotect(page, unix.PROT_READ))
	smaps, err := os.ReadFile("/proc/self/smaps")
	check(err)
	for _, m := range cleanMappings(smaps) {
		m.release()
	}
	if page[0] != 'r' {
		t.Error("a modified page was reverted to the content of its file")
	}
}
