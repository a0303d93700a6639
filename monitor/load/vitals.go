package load

import "github.com/pgctl/pgctl/api/pgview"

// Vitals are the transactions, failures, connections, disk use and lag of one sample or of many. In the zero value,
// all are unknown.
type Vitals struct {
	// TransactionTenths is the sum of the rates of TransactionSamples samples, in tenths per second.
	TransactionTenths  int64 `json:"t,omitempty"`
	TransactionSamples int64 `json:"ts,omitempty"`

	Connections Gauge `json:"c,omitzero"`
	Disk        Gauge `json:"d,omitzero"` // bytes

	LagBytes   int64 `json:"l,omitempty"` // the highest of LagSamples samples
	LagSamples int64 `json:"ls,omitempty"`

	// These are sums of the rates of FailureSamples samples, in thousandths per second.
	RollbackThousandths int64 `json:"r,omitempty"`
	EndedThousandths    int64 `json:"e,omitempty"` // sessions that the server has ended
	FailureSamples      int64 `json:"fs,omitempty"`
}

// A Gauge is the use of something that has a limit. It is unknown if Limit is 0.
type Gauge struct {
	Used  int64 `json:"u"`
	Limit int64 `json:"l"`
}

// Fuller returns the gauge that is closer to its limit.
func (g Gauge) Fuller(other Gauge) Gauge {
	if g.Limit == 0 || float64(other.Used)*float64(g.Limit) > float64(g.Used)*float64(other.Limit) {
		return other
	}
	return g
}

// Add includes further samples. It keeps the peaks, so that a short one stays visible in a month.
func (v *Vitals) Add(other Vitals) {
	v.TransactionTenths += other.TransactionTenths
	v.TransactionSamples += other.TransactionSamples
	v.Connections = v.Connections.Fuller(other.Connections)
	v.Disk = v.Disk.Fuller(other.Disk)
	v.LagBytes = max(v.LagBytes, other.LagBytes)
	v.LagSamples += other.LagSamples
	v.RollbackThousandths += other.RollbackThousandths
	v.EndedThousandths += other.EndedThousandths
	v.FailureSamples += other.FailureSamples
}

// fields returns the numbers in the order in which a record has them. An older one lacks the last.
func (v *Vitals) fields() []*int64 {
	return []*int64{
		&v.TransactionTenths, &v.TransactionSamples, &v.Connections.Used, &v.Connections.Limit,
		&v.Disk.Used, &v.Disk.Limit, &v.LagBytes, &v.LagSamples,
		&v.RollbackThousandths, &v.EndedThousandths, &v.FailureSamples,
	}
}

// describe sets the values of p that are known.
func (v *Vitals) describe(p *pgview.LoadPoint) {
	if v.TransactionSamples > 0 {
		p.Transactions = new(mean(v.TransactionTenths, 10*v.TransactionSamples))
	}
	if v.FailureSamples > 0 { // not rounded like the others, since a few in a minute matter
		p.Rollbacks = new(float64(v.RollbackThousandths/v.FailureSamples) / 1000)
		p.EndedSessions = new(float64(v.EndedThousandths/v.FailureSamples) / 1000)
	}
	if v.Connections.Limit > 0 {
		p.Connections = new(v.Connections.Used)
		p.MaxConnections = new(v.Connections.Limit)
	}
	if v.Disk.Limit > 0 {
		p.DiskUsedBytes = new(v.Disk.Used)
		p.DiskSizeBytes = new(v.Disk.Limit)
	}
	if v.LagSamples > 0 {
		p.LagBytes = new(v.LagBytes)
	}
}
