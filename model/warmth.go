package model

import "fmt"

// Warmth is how much of the primary's hot blocks an instance had in memory when it last checked.
type Warmth struct {
	State       WarmthState `json:"state"`
	HotBytes    int64       `json:"hotBytes"`    // size of the hot blocks
	CachedBytes int64       `json:"cachedBytes"` // the part of them that is in the kernel's cache
}

// WarmthState says whether an instance is loading hot blocks, or why not.
type WarmthState string

// The values of WarmthState.
const (
	WarmthComplete WarmthState = "complete"
	WarmthLoading  WarmthState = "loading"
	WarmthPaused   WarmthState = "paused"  // for replay, a change of primary, or after an error
	WarmthMemory   WarmthState = "memory"  // the rest does not fit
	WarmthReaders  WarmthState = "readers" // the rest would displace what the standby's own clients read
)

// Describe returns a sentence about the named instance.
func (w Warmth) Describe(instance string) string {
	rest := map[WarmthState]string{
		WarmthLoading: "; loading the rest",
		WarmthPaused:  "; loading is paused",
		WarmthMemory:  "; the rest does not fit",
		WarmthReaders: "; the rest would displace what its own clients read",
	}
	return fmt.Sprintf("%s has %s of %s of hot blocks in memory%s",
		instance, FormatBytes(w.CachedBytes), FormatBytes(w.HotBytes), rest[w.State])
}
