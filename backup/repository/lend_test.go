package repository

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/backup/relay/relaytest"
	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/internal/s3test"
)

// lend returns what a cluster gets of an access.
func lend(r *relaytest.Relay, access Access, scope Scope) Access {
	lent := must(access.Lent())
	lent.Relay = must(r.Issue(relay.Grant{User: uint32(os.Getuid()), Target: must(json.Marshal(Loan{access, scope}))}))
	return lent
}

func TestScope(t *testing.T) {
	for _, c := range []struct {
		scope, path  string
		has, mayList bool
	}{
		{"shop/1", "shop/1/catalog/a.json", true, true},
		{"shop/1", "shop/1", false, true},
		{"shop/1", "shop", false, true},
		{"shop/1", "shop/2/catalog", false, true},
		{"shop/1", "shop/2/catalog/a.json", false, false},
		{"shop/1", "shop/2", false, false},
		{"shop/1", "shop/11/a", false, false},
		{"shop/1", "shop2/1/catalog", false, false},
		{"shop/1", "shop/1/../2/a", false, false},
		{"shop/1", "shop/../catalog", false, false},
		{"shop/1", "shop/1/%2e%2e/2/a", false, false},
		{"shop/1", `shop/1/..\2\a`, false, false},
		{"shop/1", "shop/1/..;/2/a", false, false},
		{"shop/1", "shop/1//a", false, false},
		{"shop/1", ".", false, false},
		{"shop", "shop/2/a", true, true},
		{"shop", "shop2/2/a", false, false},
		{"shop/", "shop/2/a", false, false}, // before a cluster has its system identifier
		{"", "shop/2/a", false, false},
	} {
		s := Scope{Path: c.scope}
		if has, mayList := s.has(c.path), s.mayList(c.path); has != c.has || mayList != c.mayList {
			t.Errorf("%+v: got %v and %v", c, has, mayList)
		}
	}
}

func FuzzScope(f *testing.F) {
	f.Add("shop/1/../2/a")
	f.Add("shop/1/a")
	f.Fuzz(func(t *testing.T, file string) {
		if (Scope{Path: "shop/1"}).has(file) && !strings.HasPrefix(filepath.Join("/top", file), "/top/shop/1/") {
			t.Errorf("%q leaves the scope", file)
		}
	})
}

func TestRelay(t *testing.T) {
	t.Parallel()
	endpoint := s3test.Start(t)
	for name, test := range map[string]func(*testing.T, *relaytest.Relay, Access){
		"confinement": testConfinement,
		"keys":        testLentKeys,
		"bad-network": testRelayOnBadNetwork,
	} {
		t.Run(name, func(t *testing.T) {
			access := Access{
				URL: "s3://" + s3test.Bucket + "/" + name, Endpoint: endpoint, Region: "us-east-1", ID: "marked",
				AccessID: s3test.AccessID, AccessKey: s3test.AccessKey, Identities: must(age.GenerateX25519Identity()).String(),
			}
			check(t, Mark{Access: access}.Run(t.Context(), nil))
			test(t, relaytest.Start(t, OpenLoan), access)
		})
	}
}

func testConfinement(t *testing.T, r *relaytest.Relay, access Access) {
	others := []string{"bank/1", "shop/2", "shop/11"}
	for _, path := range others {
		check(t, must(Open(access, path)).write("catalog/a", []byte("theirs")))
	}
	own := lend(r, access, Scope{Path: "shop/1", Writable: true})
	if text := string(must(json.Marshal(own))); strings.Contains(text, "AGE-SECRET") || strings.Contains(text, "test-") {
		t.Errorf("the cluster gets %s", text)
	}
	check(t, must(Open(own, "shop/1")).write("catalog/a", []byte("ours")))
	if got := must(read(must(Open(access, "shop/1")), "catalog/a")); got != "ours" {
		t.Errorf("the team's key reads %q", got)
	}

	for _, path := range others {
		theirs := must(Open(own, path))
		_, readErr := readStored(theirs.objects, "catalog/a")
		_, listErr := theirs.List("")
		for _, err := range []error{
			readErr, listErr, theirs.Delete("catalog/a"), theirs.objects.Replace("catalog/a", strings.NewReader("")),
		} {
			wantOutside(t, path, err)
		}
		if got := must(read(must(Open(access, path)), "catalog/a")); got != "theirs" {
			t.Errorf("%s has %q", path, got)
		}
	}

	marker := must(Open(own, "shop/1")).marker
	_, listErr := marker.bucket.List("")
	wantOutside(t, "the top", listErr)
	wantOutside(t, "the marker", marker.bucket.Delete(marker.name))
	_, err := relay.Dial(own.Relay).Configuration(t.Context(), "policy")
	wantOutside(t, "the bucket's policy", err)
	err = relay.Dial(own.Relay).Walk(t.Context(), "confinement/shop/1", "", func(s3.Object) {})
	wantOutside(t, "a prefix of longer names", err)

	source := must(Open(lend(r, access, Scope{Path: "bank/1"}), "bank/1"))
	if got := must(read(source, "catalog/a")); got != "theirs" {
		t.Errorf("a clone reads %q", got)
	}
	wantOutside(t, "a clone's deletion", source.Delete("catalog/a"))
	wantOutside(t, "a clone's write", source.putStored("catalog/b", nil))
}

func wantOutside(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "does not allow") || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s: %v", what, err)
	}
}

// A sibling's file may have leaked in another way. Its key is the team's too.
func testLentKeys(t *testing.T, r *relaytest.Relay, access Access) {
	sibling := must(Open(access, "bank/1"))
	check(t, sibling.write("a/b", []byte("theirs")))
	leaked := must(readStored(sibling.objects, "a/b"))

	own := lend(r, access, Scope{Path: "shop/1", Writable: true})
	_, err := must(Open(own, "bank/1")).decode("a/b", leaked)
	wantOutside(t, "a sibling's file under its path", err)
	if _, err := must(Open(own, "shop/1")).decode("a/b", leaked); !isDamage(err) {
		t.Errorf("a sibling's file under the cluster's path: %v", err)
	}
	_, err = must(Open(own, "bank/1")).seal("a/c", new(bytes.Buffer))
	wantOutside(t, "a forgery for a sibling", err)

	check(t, must(Open(own, "shop/1")).write("a/b", []byte("ours")))
	rotated := access
	rotated.Identities = must(age.GenerateHybridIdentity()).String()
	if _, err := read(must(Open(lend(r, rotated, Scope{Path: "shop/1"}), "shop/1")), "a/b"); !lacksKey(err) {
		t.Errorf("without the old key: %v", err)
	}
	rotated.Identities += "\n" + access.Identities
	both := must(Open(lend(r, rotated, Scope{Path: "shop/1", Writable: true}), "shop/1"))
	check(t, both.write("a/c", []byte("later")))
	if got := must(read(both, "a/b")) + must(read(both, "a/c")); got != "ourslater" {
		t.Errorf("both keys read %q", got)
	}
}

// Bodies break off between S3 and the relay, and the relay itself restarts.
func testRelayOnBadNetwork(t *testing.T, r *relaytest.Relay, access Access) {
	var requests atomic.Int64
	restarted := make(chan struct{})
	bad := through(t, access, func(w http.ResponseWriter, request *http.Request, service http.Handler) {
		switch n := requests.Add(1); {
		case n == 12:
			r.Stop()
			r.Resume()
			close(restarted)
		case n%3 == 0:
			s3test.BreakOff(w, request, service, nil)
		}
		service.ServeHTTP(w, request)
	})

	waiter := NewWaiter(t.Context(), func(datacopy.Progress) {})
	s := newStore(t, lend(r, bad, Scope{Path: "shop/blocks", Writable: true}).Patient(waiter), 20<<20, 100)
	id := s.backUp().ID
	must(s.restore(id, t.TempDir(), ""))
	<-restarted

	s.access = access
	must(s.restore(id, t.TempDir(), ""))
}

// A verdict of damage would make pgctl distrust and replace backups that are intact.
func TestAbsentRelayIsNoDamage(t *testing.T) {
	t.Parallel()
	r := relaytest.Start(t, OpenLoan)
	access := Access{URL: t.TempDir(), Identities: must(age.GenerateX25519Identity()).String()}
	lent := lend(r, access, Scope{Path: "shop/blocks", Writable: true})
	s := newStore(t, lent, 1<<20)
	b := s.backUp()
	repository := s.open()
	const history = "00000002/00000002.history"
	check(t, repository.write(history, []byte("1\t0/1000000\tpromoted\n")))
	part := must(repository.storedPart(indexName(b.ID, 0)))
	stored := part.Packs[slices.IndexFunc(part.Packs, func(p pack) bool { return p.Encrypted })]

	r.Revoke(lent.Relay)
	_, fileErr := repository.Get(history)
	_, summaryErr := repository.readSummary(history)
	_, remainsErr := repository.remainsOf(stored)
	_, packErr := repository.readPlaces(stored, nil, nil)
	for what, err := range map[string]error{
		"a file": fileErr, "a summary": summaryErr, "the remains of a pack": remainsErr,
		"a pack":    packErr,
		"a renewal": repository.renewHistory(history, t.TempDir()),
		"a write":   repository.write("a/b", nil),
	} {
		if err == nil || isFlaw(err) || isDamage(err) || lacksKey(err) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// After a rollback, a build without a relay may find the access file of this one.
func TestLentKeysAreNoIdentities(t *testing.T) {
	lent := must(Access{URL: t.TempDir(), Identities: must(age.GenerateX25519Identity()).String()}.Lent())
	if _, err := Open(lent, "shop/1"); err == nil {
		t.Error("it would write files that are not encrypted")
	}
}
