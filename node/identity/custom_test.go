package identity

import (
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/node/secrets"
)

// Two members accept each other throughout a change of CA, even if one is a step ahead. "" is pgctl's CA.
func TestMembersAcceptEachOtherDuringChangeOfCA(t *testing.T) {
	certificate := func(root string) (c secrets.Certificate) {
		if root != "" {
			c.Root = []byte(root)
			c.Chain = []byte("issued by " + root)
		}
		return c
	}
	accepts := func(a, b customState) bool {
		root := string(b.Root)
		return root == "" || root == string(a.Root) || root == string(a.AlsoTrusted)
	}
	for _, roots := range [][2]string{{"", "new"}, {"old", "new"}, {"old", ""}, {"same", "same"}} {
		behind := customState{Certificate: certificate(roots[0])}
		want := certificate(roots[1])
		for step := range 3 {
			ahead := behind.next(want, step > 0)
			if !accepts(ahead, behind) || !accepts(behind, ahead) {
				t.Errorf("%q, step %d: %q and %q reject each other", roots, step, behind.Root, ahead.Root)
			}
			if early := ahead.next(want, false); !reflect.DeepEqual(early, ahead) {
				t.Errorf("%q, step %d: the next step does not wait", roots, step)
			}
			behind = ahead
		}
		if !reflect.DeepEqual(behind, customState{Certificate: want}) {
			t.Errorf("%q: ends with root %q and also trusts %q", roots, behind.Root, behind.AlsoTrusted)
		}
	}
}
