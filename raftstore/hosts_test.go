package raftstore

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestOneHostWithoutLZ4PreventsCompression(t *testing.T) {
	m := newTestFSM(t)
	versions := []model.PostgresVersion{{Major: 15}, {Major: 16, LacksLZ4: true}}
	m.must(PutHost{Host: model.Host{Name: "a", Postgres: versions}}, PutHost{Host: model.Host{Name: "b"}})
	if !m.state().AllHaveLZ4(15) || m.state().AllHaveLZ4(16) {
		t.Error("only version 15 should have LZ4 everywhere")
	}
}
