package headroom

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
)

func TestTerminateClientsNeedsNoFreeConnection(t *testing.T) {
	server, pg := pgtest.StartForAgent(t, pgtest.Options{Name: "full", Settings: []string{"max_connections=8"}})
	server.SQL("create user bystander; create user boss superuser")
	logIn := func(user string) (admitted bool) {
		conn, err := pgx.Connect(t.Context(), server.DSN()+" user="+user)
		if session.IsTooManyConnections(err) {
			return false
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		return true
	}

	logIn("bystander")
	held := 0
	for logIn("boss") {
		held++
	}

	ended, err := terminateClients(t.Context(), pg, model.SessionFilter{User: "boss", Idle: true})
	if err != nil || len(ended) != held {
		t.Errorf("terminated %v of %d: %v", ended, held, err)
	}
}
