package identity_test

import (
	"testing"

	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/identity"
)

func TestMain(m *testing.M) {
	identity.NewStore = apitest.NewStore
	m.Run()
}
