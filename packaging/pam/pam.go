// Package pam embeds the PAM module and its service file. The module is built from src/pam_pgctl.c by
// `make pam-module` and checked in, so that building pgctl needs no C compiler. It requires glibc 2.17 or later.
package pam

import "embed"

// Where the files are installed on a host.
const (
	LibraryPath = "/usr/lib/pgctl/pam_pgctl.so"
	ServicePath = "/etc/pam.d/pgctl"
)

// Service is the content of ServicePath.
//
//go:embed pgctl.pam
var Service string

//go:embed *.so
var libraries embed.FS

// Library returns the module for a GOARCH, or nil if there is none.
func Library(arch string) []byte {
	library, _ := libraries.ReadFile("pam_pgctl-" + arch + ".so")
	return library
}
