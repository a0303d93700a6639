package model_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestLabeledMemberNames(t *testing.T) {
	const highest = model.Epoch(9_999_999_999_999_999_999)
	plain := model.Incarnation("t3ojuqk3").MemberName(highest)
	for instance, label := range map[string]string{
		"shop-2":                        "shop-2",
		strings.Repeat("a", 50) + "-12": strings.Repeat("a", 25) + "-12",
	} {
		name := model.LabelMemberName(plain, instance)
		incarnation, epoch, ok := model.ParseMemberName(name)
		if !strings.HasPrefix(name, "pgctl."+label+".") || len(name) > 63 || model.UnlabelMemberName(name) != plain {
			t.Errorf("%s is named %s", instance, name)
		}
		if !ok || incarnation != "t3ojuqk3" || epoch != highest {
			t.Errorf("%s is parsed as %s in epoch %d", name, incarnation, epoch)
		}
	}
}
