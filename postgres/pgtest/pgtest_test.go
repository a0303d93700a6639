package pgtest

import "testing"

func TestServersShareOnlyTheirInitDB(t *testing.T) {
	const identifier = "select system_identifier from pg_control_system()"
	first := Start(t, Options{})
	first.SQL("create table only_in_first (); checkpoint")

	second := Start(t, Options{})
	if second.SQL(identifier) != first.SQL(identifier) {
		t.Error("initdb ran twice for the same options")
	}
	if second.SQL("select to_regclass('only_in_first')") != "" {
		t.Error("a server has the table of another")
	}

	if named := Start(t, Options{Name: "other"}); named.SQL(identifier) == first.SQL(identifier) {
		t.Error("servers with different names have the same system identifier")
	}
}
