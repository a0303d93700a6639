package model

import "time"

// AsyncOnly reports whether the instance is excluded from synchronous replication because it is tagged
// noSync, delayed or cascaded.
func (t Tags) AsyncOnly() bool { return t.NoSync || t.Delay > 0 || t.From != "" }

// Acks returns the number of standbys that must acknowledge a commit. AsyncOnly instances are not counted.
func (s *ClusterSpec) Acks() int {
	n := s.Instances
	for _, t := range s.Tags {
		if t.AsyncOnly() {
			n--
		}
	}
	return s.Durability.Acks(n)
}

// Tags are per-instance options, modeled on Patroni's tags.
type Tags struct {
	NoFailover    bool          `json:"noFailover,omitempty"`    // never promote this instance
	Priority      int           `json:"priority,omitempty"`      // among equal candidates the highest is promoted
	NoSync        bool          `json:"noSync,omitempty"`        // never use as a synchronous standby
	NoLoadBalance bool          `json:"noLoadBalance,omitempty"` // omit from the read-only endpoints
	CloneFrom     bool          `json:"cloneFrom,omitempty"`     // preferred source of base backups while healthy
	From          string        `json:"from,omitempty"`          // upstream instance for cascading replication
	Delay         time.Duration `json:"delay,omitempty"`         // recovery_min_apply_delay
}
