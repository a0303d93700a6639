package model

import "time"

// AsyncOnly reports whether the instance is excluded from synchronous replication because it is tagged
// noSync, delayed or cascaded.
func (t Tags) AsyncOnly() bool { return t.NoSync || t.Delay > 0 || t.From != "" }

// Promotable reports whether a failover or switchover may make the instance the primary: it is neither tagged
// noFailover nor delayed. Like the methods below, it says nothing about the instance's health or WAL position.
func (t Tags) Promotable() bool { return t.PromotionBlocker() == "" }

// PromotionBlocker describes the tag that keeps the instance from being Promotable, or returns "".
func (t Tags) PromotionBlocker() string {
	switch {
	case t.NoFailover:
		return "noFailover is set"
	case t.Delay > 0:
		return "replayDelay is set"
	}
	return ""
}

// PromotableAndDirect reports whether the instance is Promotable and not cascaded. Use it where a successor needs its
// own connection to the primary, for example to keep copies of logical slots.
func (t Tags) PromotableAndDirect() bool { return t.Promotable() && t.From == "" }

// PromotableAndSync reports whether the instance is Promotable and may be a synchronous standby, which implies
// PromotableAndDirect. Use it where a plan counts on a successor that has every commit, as the rollback of an upgrade
// does.
func (t Tags) PromotableAndSync() bool { return t.Promotable() && !t.AsyncOnly() }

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
