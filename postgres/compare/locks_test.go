package compare

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// The server has room for about 300 locks, and for some more in the slack of its shared memory.
func TestComparisonKeepsRoomForLocks(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{Settings: []string{"max_locks_per_transaction=10", "max_connections=10"}})
	conn := connect(t, s)
	create := func(count int, format string) {
		_, err := conn.Exec(t.Context(), fmt.Sprintf(`do $$ begin for n in 1..%d loop
			execute format('%s', n); commit; end loop; end $$`, count, format))
		must(t, err)
	}

	const many = 4000
	create(many, "create sequence public.s%s")
	if sequences, err := ReadSequences(t.Context(), conn); err != nil || len(sequences) != many {
		t.Errorf("got %d sequences, and %v", len(sequences), err)
	}
	_, err := ReadCatalog(t.Context(), conn)
	must(t, err)

	create(400, "create view public.v%1$s as select last_value from public.s%1$s")
	if _, err := ReadCatalog(t.Context(), conn); !errors.Is(err, model.ErrPermanent) {
		t.Errorf("with too many views: %v", err)
	}
}
