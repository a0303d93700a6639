package model

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// FormatBytes formats n in the largest binary unit, up to GiB, that leaves at least two digits.
func FormatBytes(n int64) string {
	switch {
	case n < 10<<10:
		return fmt.Sprintf("%d B", n)
	case n < 10<<20:
		return fmt.Sprintf("%d KiB", n>>10)
	case n < 10<<30:
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%d GiB", n>>30)
}

var sizePattern = regexp.MustCompile(`^([0-9]{1,15}(?:\.[0-9]{1,9})?)([EPTGMKk]i?)?$`)

// ParseSize converts a positive Kubernetes quantity (10Gi, 1.5T, 500M) to bytes.
func ParseSize(s string) (float64, bool) {
	m := sizePattern.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}

	number := m[1]
	unit := m[2]
	size, err := strconv.ParseFloat(number, 64)
	if unit != "" {
		base := 1000.0
		if strings.HasSuffix(unit, "i") {
			base = 1024
		}
		exponent := 1 + strings.Index("KMGTPE", strings.ToUpper(unit[:1]))
		for range exponent {
			size *= base
		}
	}
	return size, err == nil && size > 0
}
