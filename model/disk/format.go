package disk

import (
	"fmt"
	"time"
)

// FormatForecast formats the time until a disk is full in minutes. It is too uncertain for seconds.
func FormatForecast(d time.Duration) string {
	if d < 2*time.Minute {
		return "a minute or two"
	}
	return fmt.Sprintf("%d minutes", d/time.Minute)
}
