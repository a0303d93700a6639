package fsm

import (
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
)

var renewedCert = strings.Repeat("cd", 32)

func TestLostChangesAreNamed(t *testing.T) {
	both := []Command{
		putCluster("back"),
		DeleteCluster{Name: "back"},
		putCluster("gone"), putCluster("same"), putCluster("tuned"),
		PutHost{model.Host{Name: "old"}},
		RecordCertificate{Host: "old", Fingerprint: renewedCert},
		PutNamedSecret{Secret: NamedSecret{Owner: "acme", Name: "s3", Keys: []string{"k"}, Ciphertext: []byte("a")}},
	}
	kept := newTestFSM(t)
	current := newTestFSM(t)
	for _, m := range []*testFSM{kept, current} {
		m.run = 1
		m.must(both...)
	}

	key, err := age.GenerateX25519Identity()
	must(t, err)
	tuned := putCluster("tuned")
	tuned.Cluster.Spec.Instances = 2
	kept.must(UndeleteCluster{Name: "back"}, DeleteCluster{Name: "gone"}, PurgeCluster{Name: "gone"}, tuned,
		RemoveHost{Name: "old"}, DeleteNamedSecret{Owner: "acme", Name: "s3"}, SetSecretKey{key.Recipient().String()},
		PutPostgresTeam{Team: model.PostgresTeam{Name: "dba"}})

	// None of this was lost.
	current.run = 2
	current.must(putCluster("since"), DeleteCluster{Name: "same"}, PutSetting{Key: "k", Value: "v"},
		PutHost{model.Host{Name: "old", Boot: "again"}}, PutHost{model.Host{Name: "new"}})

	var report RecordRevert
	report.Describe(kept.state(), current.state(), []string{key.Recipient().String()})
	want := []string{
		"certificate " + renewedCert + " of host old was revoked (it is revoked again)",
		"the secret key was rotated (the new one is in use again)",
		"host old was removed",
		"cluster gone was deleted and purged",
		"cluster back was undeleted",
		"the manifest of cluster tuned was changed",
		"PostgresTeam dba was set",
		"secret s3 of team acme was deleted",
	}
	if !slices.Equal(report.Revert.Changes, want) {
		t.Errorf("got %q", report.Revert.Changes)
	}

	report.Revert.Host = "s1"
	current.must(report)
	if state := current.state(); state.SecretKeyID() != key.Recipient().String() || !state.IsRevoked(renewedCert) {
		t.Error("the revocations were not repeated")
	}
}

func TestPromotionInTheHistoryIsNotLost(t *testing.T) {
	first := model.TimelineRecord{Timeline: 1, Epoch: 1, Primary: "a"}
	second := model.TimelineRecord{Timeline: 2, Epoch: 2, Primary: "b"}
	current := &model.Leadership{Primary: "b", History: []model.TimelineRecord{first, second}}

	if !knowsPromotion(current, &model.Leadership{Primary: "a", History: []model.TimelineRecord{first}}) {
		t.Error("a promotion that a later failover has followed counts as lost")
	}
	again := model.TimelineRecord{Timeline: 2, Epoch: 2, Primary: "a"}
	if knowsPromotion(current, &model.Leadership{Primary: "a", History: []model.TimelineRecord{first, again}}) {
		t.Error("a lost promotion of the same instance counts as kept")
	}
}
