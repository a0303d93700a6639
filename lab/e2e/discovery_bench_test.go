package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

const samplingInterval = 10 * time.Millisecond // of the clients that poll; it is included in their results

// sightings records since when each client has seen which primary.
type sightings struct {
	mu     sync.Mutex
	latest map[[2]string]sighting // by method and daemon
}

type sighting struct {
	address string
	since   time.Time
}

func (s *sightings) record(method, host, address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key := [2]string{method, host}; s.latest[key].address != address {
		s.latest[key] = sighting{address, time.Now()}
	}
}

// last returns, by method, when the last of the hosts began to name address. It fails if any does not name it.
func (s *sightings) last(address string, hosts []string) (map[string]time.Time, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := map[string]time.Time{}
	for _, method := range []string{"dns", "rest", "stream"} {
		for _, host := range hosts {
			seen := s.latest[[2]string{method, host}]
			if seen.address != address {
				return nil, fmt.Errorf("%s on %s shows %q", method, host, seen.address)
			}
			if seen.since.After(last[method]) {
				last[method] = seen.since
			}
		}
	}
	return last, nil
}

// watchDaemon records what a daemon says about the cluster seen, until ctx is canceled.
func (s *sightings) watchDaemon(ctx context.Context, wg *sync.WaitGroup, host string) {
	repeat := func(f func()) {
		wg.Go(func() {
			for harness.Sleep(ctx, samplingInterval) == nil {
				f()
			}
		})
	}
	get := func(method, accept string) {
		url := "http://" + addressOf(host) + ":7436/v1/clusters/seen/endpoints"
		request, _ := http.NewRequestWithContext(ctx, "GET", url, nil)
		request.Header.Set("Accept", accept)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return
		}
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			var e api.Endpoints
			if json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &e) == nil && e.Primary != nil {
				s.record(method, host, e.Primary.Address)
			}
		}
	}
	repeat(func() { s.record("dns", host, resolve(host, "seen.acme.db.internal")) })
	repeat(func() { get("rest", "application/json") })
	repeat(func() { get("stream", "text/event-stream") })
}

// openedAt returns when the agent began the last step that opened an instance. Clients are admitted a little later, so
// the measured delays are too long rather than too short.
func openedAt(t testing.TB, host, instance string) time.Time {
	pattern := regexp.MustCompile(`time=(\S+) .*msg="step started" .*instance=` + instance + ` .*action=open`)
	matches := pattern.FindAllStringSubmatch(mustRun(t, "dev", "logs", host), -1)
	if len(matches) == 0 {
		t.Fatalf("the log of %s does not show the opening of %s", host, instance)
	}
	at, err := time.Parse(time.RFC3339Nano, matches[len(matches)-1][1])
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// BenchmarkDiscovery measures the time from the opening of a new primary until DNS, polling of the REST API and its
// event stream show it on every running daemon, of three servers and an agent. It reports the worst of all iterations.
// A negative time means that the answer was there before the primary opened.
func BenchmarkDiscovery(b *testing.B) {
	apply(b, manifest("seen", 3))
	defer purgeCluster(b, "seen")
	s := &sightings{latest: map[[2]string]sighting{}}
	ctx, cancel := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, host := range playgroundHosts {
		s.watchDaemon(ctx, &wg, host)
	}
	for _, fault := range []string{"switchover", "crash"} {
		b.Run(fault, func(b *testing.B) {
			worst := map[string]time.Duration{}
			for b.Loop() {
				delays := s.measure(b, fault)
				b.Log(delays)
				for method, delay := range delays {
					if old, ok := worst[method]; !ok || delay > old {
						worst[method] = delay
					}
				}
			}
			for method, delay := range worst {
				b.ReportMetric(float64(delay.Milliseconds()), method+"-ms")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// measure changes the primary once and returns the delay of each method.
func (s *sightings) measure(b *testing.B, fault string) map[string]time.Duration {
	waitHealthy(b, "seen", 2)
	old, oldHost := primaryOf(b, "seen")
	var running []string
	for _, host := range playgroundHosts {
		if fault == "switchover" || host != oldHost {
			running = append(running, host)
		}
	}
	if fault == "switchover" {
		mustRun(b, "switchover", "seen", "--yes", "--wait=false")
	} else {
		mustRun(b, "dev", "kill", oldHost)
		defer mustRun(b, "dev", "start", oldHost)
	}
	var last map[string]time.Time
	eventually(b, "all daemons show one new primary", func() (bool, string) {
		var err error
		for _, host := range running {
			last, err = s.last(addressOf(host), running)
			if err == nil && host != oldHost {
				return true, ""
			}
		}
		return false, fmt.Sprint(err)
	})
	instance, host := primaryOf(b, "seen")
	if instance == old {
		b.Fatalf("%s is still the primary", old)
	}
	delays := map[string]time.Duration{}
	opened := openedAt(b, host, instance)
	for method, at := range last {
		delays[method] = at.Sub(opened).Round(time.Millisecond)
	}
	return delays
}
