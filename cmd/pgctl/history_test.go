package main

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Manual promotions have no timeline record in the store and appear only as events.
func TestHistoryShowsManualPromotions(t *testing.T) {
	var out strings.Builder
	printTimelines(&out, api.ClusterDetail{Leadership: &model.Leadership{}}, []model.Event{
		{Kind: model.EventPrimarySteady, Instance: "shop-0"},
		{Kind: model.EventTimelineForeign, Instance: "shop-1", Message: "promoted by hand"},
	})
	head, rows, _ := strings.Cut(out.String(), "\n")
	if strings.Count(rows, "\t") != strings.Count(head, "\t") || !strings.Contains(rows, "\tshop-1\tforeign\t") {
		t.Errorf("want one row for the foreign timeline:\n%s", &out)
	}
}

func TestHistoryNamesRemovedPrimaries(t *testing.T) {
	var out strings.Builder
	history := []model.TimelineRecord{{Epoch: 1, Primary: "aaaaaaaa"}, {Epoch: 2, Primary: "bbbbbbbb"}}
	printTimelines(&out, api.ClusterDetail{Leadership: &model.Leadership{History: history}}, []model.Event{
		{Kind: model.EventPrimaryFailed, Epoch: 2, Instance: "shop-0"},
		{Kind: model.EventPrimaryElected, Epoch: 2, Instance: "shop-1"},
	})
	for _, want := range []string{"\t1\taaaaaaaa (removed)\t", "\t2\tshop-1 (removed)\t"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want a row with %q:\n%s", want, &out)
		}
	}
}
