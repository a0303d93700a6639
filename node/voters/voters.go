// Package voters decides which daemons are servers: those that hold the replicated state, and a vote each. It is pure.
package voters

import (
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Wish is what an operator says about one host.
type Wish string

// The wishes. An empty one is Auto.
const (
	Auto   Wish = "auto"
	Always Wish = "always"
	Never  Wish = "never"
)

// Host is one that may become a server. Choose looks at nothing but its place and its wish.
type Host struct {
	Name, DataCenter string
	Server           Wish
	Drained          bool
	Alive            time.Duration // heard for so long without a break; 0: it is silent
	Silent           time.Duration // for so long; 0: it is heard
}

const maxServers = 7 // every commit waits for a majority of them

// Choose picks the first servers of an installation: three, or five where there are so many data centers, or as many as
// were asked for; one where there are fewer than three hosts. They are spread over the data centers. Their number is odd:
// an even one bears no more losses than one less.
func Choose(hosts []Host) ([]string, error) {
	var always, auto []Host
	for _, h := range hosts {
		switch h.Server {
		case Always:
			always = append(always, h)
		case Auto, "":
			auto = append(auto, h)
		case Never:
		default:
			return nil, model.Errorf(model.CodeInvalid, "%q is none of auto, always, never", h.Server).At("server of " + h.Name)
		}
	}
	wanted := 3
	if len(dataCenters(hosts)) >= 5 {
		wanted = 5
	}
	wanted = max(wanted, len(always)|1) // the next odd number
	if possible := len(always) + len(auto); possible < wanted {
		wanted = (possible - 1) | 1
		if possible%2 == 0 {
			wanted = possible - 1
		}
	}
	switch {
	case wanted < 1:
		return nil, model.Errorf(model.CodeInvalid, "no host may be a server").At("server").WithHint("three are best, in three data centers")
	case len(always) > wanted:
		return nil, model.Errorf(model.CodeInvalid, "%d hosts are to be servers always, and there is no other one that may be", len(always)).
			At("server").WithHint("an odd number is needed: let one more host be a server, or one less")
	case wanted > maxServers:
		return nil, model.Errorf(model.CodeInvalid, "%d servers are more than %d", wanted, maxServers).At("server")
	}
	chosen := always
	for len(chosen) < wanted {
		i := leastRepresented(auto, chosen)
		chosen = append(chosen, auto[i])
		auto = slices.Delete(auto, i, i+1)
	}
	names := make([]string, 0, len(chosen))
	for _, h := range chosen {
		names = append(names, h.Name)
	}
	return names, nil
}

// leastRepresented is the first host of the data center that has the fewest servers.
func leastRepresented(from, chosen []Host) int {
	best, fewest := 0, len(chosen)+1
	for i, h := range from {
		if n := countIn(chosen, h.DataCenter); n < fewest {
			best, fewest = i, n
		}
	}
	return best
}

func countIn(hosts []Host, center string) int {
	n := 0
	for _, h := range hosts {
		if h.DataCenter == center {
			n++
		}
	}
	return n
}

func dataCenters(hosts []Host) []string {
	var all []string
	for _, h := range hosts {
		if !slices.Contains(all, h.DataCenter) {
			all = append(all, h.DataCenter)
		}
	}
	return all
}

// Advice says what the loss of one host or data center does to these servers, where that could be better; or "".
func Advice(servers []Host) string {
	if len(servers) < 3 {
		return "without " + servers[0].Name + " nothing fails over and nothing can be changed: three servers bear the loss of one"
	}
	all := dataCenters(servers)
	if len(all) == 1 {
		return "" // one data center is a choice that nobody has to be told about
	}
	for _, c := range all {
		if countIn(servers, c) > len(servers)/2 {
			return "when " + c + " is lost, nothing fails over by itself: most servers are there. A small host in another place than " +
				strings.Join(all, " and ") + " would be enough, with `server: always`"
		}
	}
	return ""
}
