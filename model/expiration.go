package model

import "time"

const (
	// ExpiryNotice is how long before its end a long-lived certificate or token is announced.
	ExpiryNotice = 30 * 24 * time.Hour
	// BriefLifetime is that of a user's certificate or token that is meant to lapse, and is therefore not announced. It
	// is a day, and the hour by which certificates are backdated.
	BriefLifetime = 25 * time.Hour

	// noticeShare divides a lifetime. It leaves a margin after renewals at 5/6 of it, which is the latest that daemons
	// choose.
	noticeShare = 8
)

// Expiration is the end of a certificate, a revocation list or a token. The zero value is never announced.
type Expiration struct {
	Notice time.Time `json:"notice"` // from when people should be told; whatever renews itself has done so before
	End    time.Time `json:"end"`
}

// NewExpiration returns the Expiration of something that is valid from start to end. It is announced for the last
// eighth of that time, but no longer than ExpiryNotice.
func NewExpiration(start, end time.Time) Expiration {
	if end.IsZero() { // a revocation list need not have one
		return Expiration{}
	}
	return ExpirationWithNotice(end, min(end.Sub(start)/noticeShare, ExpiryNotice))
}

// ExpirationWithNotice returns an Expiration that is announced for the given time before end.
func ExpirationWithNotice(end time.Time, notice time.Duration) Expiration {
	return Expiration{Notice: end.Add(-notice).UTC(), End: end.UTC()}
}

// IsNear reports whether the notice has begun. That remains so after the end.
func (e Expiration) IsNear(now time.Time) bool { return !e.End.IsZero() && !now.Before(e.Notice) }

// IsImminent reports whether at most an eighth of the notice is left.
func (e Expiration) IsImminent(now time.Time) bool {
	return e.IsNear(now) && e.End.Sub(now) <= e.End.Sub(e.Notice)/noticeShare
}

// Sooner returns whichever of e and other is announced first.
func (e Expiration) Sooner(other Expiration) Expiration {
	if e.End.IsZero() || (!other.End.IsZero() && other.Notice.Before(e.Notice)) {
		return other
	}
	return e
}

// Describe returns the predicate of a sentence, such as "expires on 2027-01-31T15:21:08Z".
func (e Expiration) Describe(now time.Time) string {
	if now.After(e.End) {
		return "expired on " + e.End.Format(time.RFC3339)
	}
	return "expires on " + e.End.Format(time.RFC3339)
}

// TLSExpiries has what can expire in the TLS configuration of an instance.
type TLSExpiries struct {
	Issued   Expiration `json:"issued,omitzero"`   // the certificate from pgctl's CA, while it is served
	Own      Expiration `json:"own,omitzero"`      // the chain of spec.tls or hostTLS
	ClientCA Expiration `json:"clientCA,omitzero"` // the CAs by which clients are verified
	CRL      Expiration `json:"crl,omitzero"`      // their revocation lists
}

// Near returns those whose notice has begun.
func (t TLSExpiries) Near(now time.Time) TLSExpiries {
	for _, e := range []*Expiration{&t.Issued, &t.Own, &t.ClientCA, &t.CRL} {
		if !e.IsNear(now) {
			*e = Expiration{}
		}
	}
	return t
}
