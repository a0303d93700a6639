package successor_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/successor"
)

// hosts has a letter for each of h0, h1 and h2: ready, unready, deleted or silent.
type hosts string

func (hosts) Host(name string) (model.Host, bool) { return model.Host{API: name}, true }

func (h hosts) CallIdempotent(_ context.Context, address, _ string, _, out any) error {
	switch answer := out.(*successor.Answer); h[address[1]-'0'] {
	case 'u':
		answer.Obstacle = "a library is missing"
	case 'd':
		answer.Deleted = true
	case 's':
		return errors.New("timed out")
	}
	return nil
}

func TestConfirmReturn(t *testing.T) {
	quorum := model.SyncRule{Primary: "0", Standbys: []model.Incarnation{"1", "2"}, Acks: 1}
	oneComplete := model.SyncRule{Primary: "0", Standbys: []model.Incarnation{"1"}}
	restored := model.Generation{Leadership: model.Leadership{Primary: "0", Rule: quorum}}
	copied := model.Generation{Version: 16, Leadership: model.Leadership{Primary: "0", Rule: oneComplete}}
	linked := copied
	linked.Discarded = []model.Incarnation{"0"}

	for _, test := range []struct {
		kept    model.Generation
		hosts   hosts
		down    bool
		refusal string
	}{
		{kept: restored, hosts: "rss"},
		{kept: restored, hosts: "srr"},
		{kept: restored, hosts: "srs", refusal: "shop-0 on h0 is not ready to start: the host does not answer"},
		{kept: restored, hosts: "uur", refusal: "shop-1 on h1 is not ready to start: a library is missing"},
		{kept: restored, hosts: "sud", down: true},
		{kept: restored, hosts: "ddd", down: true, refusal: "have been deleted"},
		{kept: copied, hosts: "rsr"},
		{kept: copied, hosts: "srr", refusal: "shop-0 on h0"},
		{kept: linked, hosts: "srd"},
		{kept: linked, hosts: "rsr", refusal: "shop-1 on h1"},
		{kept: linked, hosts: "rdr", refusal: "have been deleted"},
		{kept: linked, hosts: "rsr", down: true, refusal: "shop-1 on h1"},
	} {
		for _, n := range []string{"0", "1", "2"} {
			i := model.Instance{Name: "shop-" + n, Host: "h" + n, Incarnation: model.Incarnation(n)}
			test.kept.Instances = append(test.kept.Instances, i)
		}
		c := &model.Cluster{}
		c.Spec.Version = 18
		c.Status.Replaced = []model.Generation{test.kept}

		err := successor.ConfirmReturn(t.Context(), test.hosts, test.hosts, c, !test.down)
		if (err == nil) != (test.refusal == "") || (err != nil && !strings.Contains(err.Error(), test.refusal)) {
			t.Errorf("version %d, hosts %s: %v, want %q", test.kept.Version, test.hosts, err, test.refusal)
		}
		if err != nil && errors.Is(err, successor.ErrNoAnswer) != strings.Contains(string(test.hosts), "s") {
			t.Errorf("hosts %s: wrong about silence: %v", test.hosts, err)
		}
	}
}
