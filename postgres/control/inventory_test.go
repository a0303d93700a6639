package control_test

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestInventory(t *testing.T) {
	for _, v := range pgtest.Versions(t) {
		if !slices.Contains(v.Libraries, "auto_explain") || !slices.Contains(v.Extensions, "plpgsql") ||
			slices.Contains(v.Extensions, "auto_explain") {
			t.Errorf("%s: libraries %v, extensions %v", v.Bin, v.Libraries, v.Extensions)
		}
	}
	if locales := control.Locales(t.Context()); !slices.Contains(locales, "C.utf8") {
		t.Errorf("Locales() = %v", locales)
	}
}
