package sim

import "time"

// machine is the CPU of a host. Several worlds, each with its own cluster, can share one.
type machine struct {
	cpu
	lag          time.Duration // longest wait for a CPU while starved
	starvedUntil time.Duration
	loginsUntil  time.Duration // when the logins that have begun will have ended
	logins       int
}

// A login is the most expensive thing that pgctl asks of PostgreSQL. On a starved host it costs a share of the lag.
const (
	loginCost    = 5 * time.Millisecond
	loginsPerLag = 8
)

// The daemon of a host with the fault Stutter is stopped for stutterPause of every stutterPeriod.
const (
	stutterPause  = 300 * time.Millisecond
	stutterPeriod = time.Second
)

// starve makes every process on m wait up to lag for a CPU, until the given time. Its kernel answers as usual.
func (m *machine) starve(lag, until time.Duration) { m.lag, m.starvedUntil = lag, until }

// cpuWait returns how long a process on h waits before it runs.
func (w *World) cpuWait(h int) time.Duration {
	m := w.hosts[h].machine
	if w.now >= m.starvedUntil {
		return time.Duration(w.intN(int(2 * m.delay(w.now))))
	}
	return min(time.Duration(w.intN(int(m.lag)))+max(m.loginsUntil-w.now, 0), m.starvedUntil-w.now)
}

// eventWait is cpuWait for the process that handles an event. The weight of the daemon counts only on a finite CPU.
func (w *World) eventWait(h int, k eventKind) time.Duration {
	if k < evStartup && w.hosts[h].machine.cores > 0 {
		return w.cpuWait(h) / daemonWeight
	}
	return w.cpuWait(h)
}

// login charges a new connection to the CPU of h, and returns how long it waits for that.
func (w *World) login(h int) time.Duration {
	m, cost := w.hosts[h].machine, loginCost
	if w.now < m.starvedUntil {
		cost = m.lag / loginsPerLag
	}
	m.loginsUntil = max(m.loginsUntil, w.now) + cost
	m.logins++
	return w.cpuWait(h) + w.cpuWait(h) + m.run(w.now, fullLoginCost)
}

// injectStarvation starves h, or all hosts.
func (w *World) injectStarvation(h int) {
	lag, until, all := w.shortDuration(), w.now+w.longDuration(), w.intN(2) == 0
	w.oracle.mayWait, w.oracle.blockedSince = true, 0
	for o := range w.hosts {
		if all || o == h {
			w.hosts[o].machine.starve(lag, until)
		}
	}
}

// stutter stops the daemon on h briefly, and again in every period that begins before until.
func (w *World) stutter(h int, until time.Duration) {
	x := &w.hosts[h]
	if x.stuttersUntil = until; w.now < until {
		x.hungUntil = max(x.hungUntil, w.now+stutterPause)
		w.after(stutterPeriod, evRepair, h, repairStutter, 0)
	}
}
