package model

import "time"

// Verdict is what the checks have found out about a copy of data: a backup, a pack or an instance. The zero value
// means that the copy is unproven: no step of making it has failed, but nothing has looked at the result.
type Verdict struct {
	At     time.Time `json:"at,omitzero"`      // when the check ended
	Reason string    `json:"reason,omitempty"` // why the copy is bad; empty if it has passed
}

// Bad reports whether the copy has failed a check.
func (v Verdict) Bad() bool { return v.Reason != "" }

// Proven reports whether the copy has passed its last check.
func (v Verdict) Proven() bool { return !v.Bad() && !v.At.IsZero() }

// Or returns the later of two verdicts, or v if they have the same time.
func (v Verdict) Or(other Verdict) Verdict {
	if other.At.After(v.At) {
		return other
	}
	return v
}

// State returns "unproven", "proven" or "bad".
func (v Verdict) State() string {
	switch {
	case v.Bad():
		return "bad"
	case v.Proven():
		return "proven"
	}
	return "unproven"
}

// String returns "unproven", "proven at" with a time in UTC, or "bad:" with the reason.
func (v Verdict) String() string {
	switch {
	case v.Bad():
		return "bad: " + v.Reason
	case v.Proven():
		return "proven at " + v.At.UTC().Format(time.RFC3339)
	}
	return "unproven"
}
