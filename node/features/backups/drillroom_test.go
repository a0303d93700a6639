package backups

import (
	"errors"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestDrillWithoutRoomTriesEveryInstance(t *testing.T) {
	primary := api.LiveStatus{Instance: "a", Role: api.RolePrimary, Open: true}
	current := api.LiveStatus{Instance: "b", Role: api.RoleStandby, Open: true, Streaming: true, LagBytes: new(int64)}
	lagging := api.LiveStatus{Instance: "c", Role: api.RoleStandby, Open: true}
	down := api.LiveStatus{Instance: "d"}

	for _, c := range []struct {
		live []api.LiveStatus
		want []string
	}{
		{[]api.LiveStatus{primary}, []string{"a"}},
		{[]api.LiveStatus{primary, lagging}, []string{"a", "c"}},
		{[]api.LiveStatus{lagging, primary, current}, []string{"b", "c", "a"}},
		{[]api.LiveStatus{primary, down}, []string{"a", "a"}},
	} {
		v := view{cluster: &model.Cluster{}, live: c.live}
		op := model.Operation{Kind: model.OpDrill, Phase: model.OpPending}
		var tried []string
		for op.Active() {
			op.Step = ""
			op.Instance = v.assign(model.ClusterRepository{}, op)
			op.Attempts++
			tried = append(tried, op.Instance)
			op = withoutRoom(op, len(c.live), model.ErrNoSpace)
		}
		if !slices.Equal(tried, c.want) || !errors.Is(op.Error, model.ErrNoSpace) {
			t.Errorf("tried %v, want %v; error: %v", tried, c.want, op.Error)
		}
	}
}
