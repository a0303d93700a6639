package backups

import (
	"errors"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestMayRollBack(t *testing.T) {
	// shop-0 was the primary. Of the standbys, only shop-1 had all its WAL.
	g := model.Generation{Version: 16}
	g.Leadership.Primary = "0"
	g.Leadership.Rule.Standbys = []model.Incarnation{"1"}
	for _, n := range []string{"0", "1", "2"} {
		i := model.Instance{Name: "shop-" + n, Host: "h" + n, Incarnation: model.Incarnation(n)}
		g.Instances = append(g.Instances, i)
	}
	linked := []model.Incarnation{"0"}
	for _, c := range []struct {
		discarded              []model.Incarnation
		down, deleted, refusal string
	}{
		{discarded: linked, down: "h0", deleted: "h2"},
		{discarded: linked, down: "h1", refusal: "shop-1 is on h1, which does not answer"},
		{discarded: linked, deleted: "h1", refusal: "shop-1 has been deleted from h1"},
		{down: "h1"},
		{down: "h0", refusal: "shop-0 is on h0, which does not answer"},
	} {
		g.Discarded = c.discarded
		isDeleted := func(i model.Instance) (bool, error) {
			if i.Host == c.down {
				return false, errors.New("timeout")
			}
			return i.Host == c.deleted, nil
		}
		if stop, refusal := mayRollBack(g, isDeleted, 0); stop != (c.refusal == "") || refusal != "" {
			t.Errorf("%+v at first: %v, %q", c, stop, refusal)
		}
		stop, refusal := mayRollBack(g, isDeleted, 2*abandonAfter)
		if stop != (c.refusal == "") || !strings.Contains(refusal, c.refusal) {
			t.Errorf("%+v: %v, %q", c, stop, refusal)
		}
	}
}
