package identity_test

import (
	"testing"

	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

func TestMain(m *testing.M) {
	identity.NewStore = storetest.New
	m.Run()
}
