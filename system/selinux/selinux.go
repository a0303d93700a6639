// Package selinux tells whether a host has SELinux, and whether pgctl's module applies. packaging/pgctl.cil is that
// module.
package selinux

import (
	"os"
	"strings"
	"sync"
)

// Context is that of pgctl and of all that it starts, where the module is loaded.
const Context = "system_u:system_r:pgctl_t:s0"

// Mode is the state of SELinux on a host.
type Mode int

// The modes.
const (
	Disabled Mode = iota
	Permissive
	Enforcing
)

// HostMode returns the mode of this host. A container has SELinux disabled.
func HostMode() Mode {
	switch mode, err := os.ReadFile("/sys/fs/selinux/enforce"); {
	case err != nil:
		return Disabled
	case strings.TrimSpace(string(mode)) == "1":
		return Enforcing
	}
	return Permissive
}

// HasModule reports whether the kernel knows Context.
func HasModule() bool {
	check, err := os.OpenFile("/sys/fs/selinux/context", os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	defer check.Close()
	_, err = check.WriteString(Context)
	return err == nil
}

// IsInContext reports whether this process runs in Context.
var IsInContext = sync.OnceValue(func() bool {
	own, _ := os.ReadFile("/proc/self/attr/current") // unreadable without a security module
	return strings.HasPrefix(string(own), Context)
})
