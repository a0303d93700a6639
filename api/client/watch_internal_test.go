package client

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
)

func TestBestView(t *testing.T) {
	open := &api.Endpoint{}
	ascending := []*api.Endpoints{
		nil,
		{Epoch: 1, Primary: open, Meta: api.Meta{Index: 9}},
		{Epoch: 2, Meta: api.Meta{Index: 8}},
		{Epoch: 2, Primary: open, Meta: api.Meta{Index: 6}},
		{Epoch: 2, Primary: open, Meta: api.Meta{Index: 7}},
	}
	for i, want := range ascending {
		views := slices.Clone(ascending[:i+1])
		first := bestView(views)
		slices.Reverse(views)
		if second := bestView(views); first != want || second != want {
			t.Errorf("got %+v and %+v, want %+v", first, second, want)
		}
	}
}
