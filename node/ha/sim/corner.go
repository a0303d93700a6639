package sim

import (
	"math/rand/v2"
	"time"
)

// Corners maps the name of a corner case to a function that biases options towards it. Unbiased walks reach
// each of these cases about once in a hundred.
var Corners = map[string]func(*Options){
	"full": func(o *Options) {
		o.add(DiskFull, 10)
		o.Permanent = PermanentDiskFull
	},
	"cascade": func(o *Options) {
		r := rand.New(rand.NewPCG(o.Seed, 8))
		o.Instances, o.Strict = max(o.Instances, 3), false
		h := r.IntN(o.Instances)
		o.Tags[h].From = newHost((h + 1 + r.IntN(o.Instances-1)) % o.Instances).instance
		o.add(DataLoss, 10)
		if o.Permanent == NoPermanentFault && r.IntN(2) == 0 {
			o.Permanent = PermanentDaemonLoss
		}
	},
	"across": func(o *Options) {
		o.CrossDataCenter = true
		o.add(DataCenterLoss, 10)
		o.add(DataLoss, 10)
	},
	"paused": func(o *Options) {
		o.add(ReplayPause, 3)
		o.LastingPauses, o.Strict = true, o.Strict || o.Seed%2 == 1 && o.Tags == Options{}.Tags // see drawExtended
	},
	"firewall": func(o *Options) { o.add(Firewall, 2) },
	"unready": func(o *Options) {
		o.add(Firewall, 2)
		o.LinkFaults = true
		o.Readiness[o.Seed%uint64(o.Instances)].StartError = "a library is missing"
	},
	"reverted": func(o *Options) { o.addReverts(rand.New(rand.NewPCG(o.Seed, 14))) },
	"restored": func(o *Options) { o.add(StoreRestored, 4) },
}

// CornerOptions returns RandomOptions(seed) biased towards the named corner. Unknown names and benign walks
// are left unbiased.
func CornerOptions(corner string, seed uint64) Options {
	o := RandomOptions(seed)
	if change := Corners[corner]; change != nil && !o.Benign {
		change(&o)
		// Only the state at the end of the faults matters, so a short, dense period is enough.
		o.FaultPeriod, o.FaultInterval = o.FaultPeriod/2, min(o.FaultInterval, time.Second)
		o.normalize()
	}
	return o
}
