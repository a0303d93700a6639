package voters_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model/voters"
)

// A witness that joins two data centers gets a vote, after which neither of them has the majority.
func TestWitnessEndsMajorityOfDataCenter(t *testing.T) {
	for _, layout := range []string{"a1 a2 b1", "a1 a2 a3 b1", "a1 a2 b1 b2", "a1 a2 a3 a4 b1 b2 b3"} {
		for _, size := range []int{0, 5, 7} {
			v := voters.View{
				Hosts: append(hosts(layout), voters.Host{Name: "w1", DataCenter: "w", Policy: voters.PolicyOf("auto", true)}),
				Members: []voters.Member{
					{Name: "a1", Voter: true, Leader: true}, {Name: "a2", Voter: true}, {Name: "b1", Voter: true},
				},
				Timeout: time.Minute,
				Size:    size,
			}
			for n := range v.Hosts {
				v.Hosts[n].Alive = time.Hour
			}

			for range v.Hosts {
				if change := voters.Next(v); change.Action == voters.Add {
					v.Members = append(v.Members, voters.Member{Name: change.Host, Voter: true})
				} else {
					v.Members = slices.DeleteFunc(v.Members, func(m voters.Member) bool { return m.Name == change.Host })
				}
			}

			votes := map[string]int{}
			for _, m := range v.Members {
				votes[m.Name[:1]]++
			}
			if votes["w"] != 1 || 2*max(votes["a"], votes["b"]) >= len(v.Members) {
				t.Errorf("%s, size %d: the votes are %v", layout, size, votes)
			}
		}
	}
}
