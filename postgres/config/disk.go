package config

import (
	"fmt"
	"strconv"
	"strings"
)

const (
	kB = 1 << 10
	mB = 1 << 20
	gB = 1 << 30
)

// DiskLimits holds what the sizes of an instance's disks allow, in bytes. 0 means no limit.
type DiskLimits struct {
	Temporary int64 // the default of temp_file_limit
	WAL       int64 // bounds max_wal_size, unless the manifest sets that
	// TunedWAL is true if the max_wal_size among the parameters comes from a tuning profile, which knows no disk.
	// TunedMinWAL is the same for min_wal_size.
	TunedWAL, TunedMinWAL bool
}

// fitDisks lowers those of the values that the manifest does not set, and that are too large for the disks.
func (s Settings) fitDisks(values map[string]string) {
	isSet := func(name string) bool { return parameter(s.Parameters, name) != "" }

	// A tablespace for temporary files may be much larger than the disk of the data.
	if s.Disks.Temporary > 0 && !isSet("temp_file_limit") && !isSet("temp_tablespaces") {
		const largest = 2047 * gB // PostgreSQL counts kB in 31 bits
		values["temp_file_limit"] = megabytes(min(s.Disks.Temporary, largest))
	}

	segment := int64(max(s.WALSegmentMB, 16)) * mB
	limit := max(s.Disks.WAL, 4*segment)
	isDeclared := isSet("max_wal_size") && !s.Disks.TunedWAL
	if s.Disks.WAL == 0 || isDeclared || parseSize(values["max_wal_size"], mB, gB) <= limit {
		return
	}
	values["max_wal_size"] = megabytes(limit)

	if !isSet("min_wal_size") || s.Disks.TunedMinWAL {
		usual := parseSize(values["min_wal_size"], mB, 80*mB)
		values["min_wal_size"] = megabytes(max(min(usual, limit/4), 2*segment)) // PostgreSQL needs two segments
	}
}

// LogLimit returns the size in bytes at which a log is rotated on a disk with the given size and free space, which are
// 0 if unknown. That is log_rotation_size, or else 1/256 of the disk and at most 64 MB. The log and its old file never
// get more than a small part of the free space.
func LogLimit(parameters map[string]string, size, free int64) int64 {
	const usual = 64 * mB
	declared := parameter(parameters, "log_rotation_size")
	if size == 0 {
		return max(parseSize(declared, kB, usual), mB)
	}
	return max(min(parseSize(declared, kB, min(size/256, usual)), free/16), mB)
}

// SharedBuffers returns the bytes of shared_buffers.
func SharedBuffers(parameters map[string]string) int64 {
	const page = 8 << 10
	return parseSize(Value(parameters, "shared_buffers"), page, parseSize(DefaultSharedBuffers, page, 0))
}

// parameter returns the value of a parameter whose name may be in any case, or "".
func parameter(parameters map[string]string, name string) string {
	for key, value := range parameters {
		if strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}

func megabytes(bytes int64) string { return fmt.Sprintf("%dMB", bytes/mB) }

// parseSize returns the bytes of a value such as "1.5GB", or fallback if that is no positive size. A bare number is a
// multiple of unit. See "Parameter Names and Values" in PostgreSQL's manual.
func parseSize(value string, unit, fallback int64) int64 {
	units := map[string]int64{"": unit, "B": 1, "kB": kB, "MB": mB, "GB": gB, "TB": 1024 * gB}
	number := strings.TrimRight(value, " kMGTB")
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	size := n * float64(units[strings.TrimSpace(value[len(number):])])
	if err == nil && size >= 1 && size < 1<<62 {
		return int64(size)
	}
	return fallback
}
