package teams_test

import (
	"testing"

	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

func TestMain(m *testing.M) {
	teams.NewStore = storetest.New
	m.Run()
}
