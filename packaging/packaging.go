// Package packaging embeds the files that ship with the binary: the annotated daemon configuration, systemd
// units, settings for sysctl and needrestart, an SELinux module, and shell completions.
package packaging

import "embed"

// Files holds the embedded files, by their path relative to this directory.
//
//go:embed pgctl.toml pgctl.service pgctl-guard.service sysctl.conf needrestart.conf completions
var Files embed.FS

// SELinuxModule is the text of pgctl's policy module, in CIL.
//
//go:embed pgctl.cil
var SELinuxModule []byte
