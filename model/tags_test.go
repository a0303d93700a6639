package model

import (
	"testing"
	"time"
)

func TestWhoMayTakeOver(t *testing.T) {
	type answers struct{ promotable, direct, sync bool }
	for tags, want := range map[Tags]answers{
		{NoLoadBalance: true}: {true, true, true},
		{NoSync: true}:        {true, true, false},
		{From: "shop-2"}:      {true, false, false},
		{NoFailover: true}:    {},
		{Delay: time.Hour}:    {},
	} {
		if got := (answers{tags.Promotable(), tags.PromotableAndDirect(), tags.PromotableAndSync()}); got != want {
			t.Errorf("%+v: got %+v, want %+v", tags, got, want)
		}
	}
}
