package voters_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model/voters"
)

// hosts reads "a1 a2! b1-": data center and number, ! for always, - for never.
func hosts(text string) []voters.Host {
	var all []voters.Host
	for word := range strings.FieldsSeq(text) {
		h := voters.Host{Name: strings.TrimRight(word, "!-"), DataCenter: word[:1]}
		if strings.HasSuffix(word, "!") {
			h.Policy = voters.Always
		} else if strings.HasSuffix(word, "-") {
			h.Policy = voters.Never
		}
		all = append(all, h)
	}
	return all
}

func TestChoose(t *testing.T) {
	for _, test := range []struct{ hosts, want string }{
		{"a1", "a1"},
		{"a1 a2", "a1"},
		{"a1 a2 a3 a4", "a1 a2 a3"},
		{"a1 a2 b1 b2 c1 c2", "a1 b1 c1"},
		{"a1 a2 a3 b1", "a1 b1 a2"},
		{"a1 b1 c1 d1 e1 e2", "a1 b1 c1 d1 e1"},
		{"a1- a2 b1 c1", "a2 b1 c1"},
		{"a1 a2! b1 c1", "a2 b1 c1"},
		{"a1! a2! a3! a4! b1", "a1 a2 a3 a4 b1"},
		{"a1! a2! b1-", "2 hosts have `server: always`"},
		{"a1- b1-", "no host may be a server"},
		{"a1! a2! a3! a4! a5! a6! a7! a8! a9!", "9 servers exceed the maximum of 7"},
	} {
		got, err := voters.Choose(hosts(test.hosts))
		result := strings.Join(got, " ")
		if err != nil {
			result = err.Error()
		}
		if result != test.want && (err == nil || !strings.Contains(result, test.want)) {
			t.Errorf("%s: %q instead of %q", test.hosts, result, test.want)
		}
	}
	_, err := voters.Choose([]voters.Host{{Name: "a", Policy: "maybe"}})
	if err == nil || !strings.Contains(err.Error(), "server of a") {
		t.Errorf("unknown policy: %v", err)
	}
}

// Choose returns an odd number of servers, respects policies, and tolerates the loss of any one data center
// if there are at least three.
func TestChooseSurvivesDataCenterLoss(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		centers := rapid.SliceOfN(rapid.IntRange(1, 4), 1, 6).Draw(t, "hosts by data center")
		var all []voters.Host
		for c, count := range centers {
			for n := range count {
				all = append(all, voters.Host{Name: fmt.Sprintf("%c%d", 'a'+c, n), DataCenter: string(rune('a' + c))})
			}
		}
		never := rapid.SampledFrom(all).Draw(t, "never").Name
		for i := range all {
			if all[i].Name == never && len(all) > 1 {
				all[i].Policy = voters.Never
			}
		}
		chosen, err := voters.Choose(all)
		if err != nil || len(chosen)%2 == 0 {
			t.Fatalf("%v, %v", chosen, err)
		}
		in := map[string]int{}
		for _, name := range chosen {
			in[name[:1]]++
			if name == never && len(all) > 1 {
				t.Fatalf("%s is a server", never)
			}
		}
		possible := map[string]bool{}
		for _, h := range all {
			if h.Policy != voters.Never {
				possible[h.DataCenter] = true
			}
		}
		for c, n := range in {
			if len(possible) >= 3 && n > len(chosen)/2 {
				t.Fatalf("without data center %s there is no majority of %v", c, chosen)
			}
		}
	})
}

func TestAdvice(t *testing.T) {
	for text, want := range map[string]string{
		"a1": "without a1", "a1 b1 c1": "", "a1 a2 a3": "", "a1 a2 b1": "when a is lost", "a1 a2 b1 b2 c1": "",
	} {
		if got, _ := voters.Advice(hosts(text)); (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q instead of %q", text, got, want)
		}
	}
	if _, fix := voters.Advice(hosts("a1 a2 b1")); slices.Contains(strings.Fields(fix), "c") {
		t.Error("advice names a nonexistent data center")
	}
}
