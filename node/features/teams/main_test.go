package teams_test

import (
	"testing"

	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features/teams"
)

func TestMain(m *testing.M) {
	teams.NewStore = apitest.NewStore
	m.Run()
}
