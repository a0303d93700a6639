package pam

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"os"
	"testing"
)

func TestBuildsMatchTheSource(t *testing.T) {
	source, err := os.ReadFile("src/pam_pgctl.c")
	if err != nil {
		t.Fatal(err)
	}
	for arch, machine := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		if !bytes.Contains(Library(arch), fmt.Appendf(nil, "%x", sha256.Sum256(source))) {
			t.Fatalf("the module for %s is out of date; run make pam-module", arch)
		}
		file, err := elf.NewFile(bytes.NewReader(Library(arch)))
		if err != nil || file.Machine != machine {
			t.Fatalf("the module for %s is not built for %v: %v", arch, machine, err)
		}
		symbols, _ := file.ImportedSymbols()
		for _, s := range symbols {
			var minor int
			if _, _ = fmt.Sscanf(s.Version, "GLIBC_2.%d", &minor); minor > 17 {
				t.Errorf("%s: %s needs %s", arch, s.Name, s.Version)
			}
		}
	}
}
