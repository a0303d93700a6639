package logical

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// markSQL commits a WAL record and returns its end. All earlier commits are then flushed, also on synchronous standbys.
const markSQL = "select pg_logical_emit_message(true, 'pgctl', '')::text"

var errBehind = errors.New("the subscriber has not caught up: it has a conflict, or too much load")

// applyWait is a wait for subscriptions to apply everything that From has committed.
type applyWait struct {
	subscriptions []string
	timeout       time.Duration
	patient       bool // the timeout begins again whenever they advance
	// stalled, if set, is called about once a second while a subscription has no worker.
	stalled func(mark string) error
}

// await returns errBehind after the timeout. A worker handles its messages in order, so it is done once it receives a
// later position.
func (p pair) await(ctx context.Context, w applyWait) error {
	mark, err := scalar[string](ctx, p.from, markSQL)
	if err != nil {
		return err
	}

	began := clock.SinceBoot()
	var furthest float64
	var advanced, helped time.Duration
	for {
		var done, running int
		var position float64
		err := p.to.QueryRow(ctx, `select count(*) filter (where received_lsn >= $2::pg_lsn), count(pid),
			coalesce(sum(received_lsn - '0/0'), 0)::float8 from pg_stat_subscription
			where subname = any ($1::text[]) and relid is null`, w.subscriptions, mark).Scan(&done, &running, &position)
		if err != nil || done == len(w.subscriptions) {
			return p.to.wrap(err)
		}

		waited := clock.SinceBoot() - began
		if w.patient && position > furthest {
			furthest = position
			advanced = waited
		}
		if waited-advanced > w.timeout {
			return errBehind
		}
		if w.stalled != nil && running < len(w.subscriptions) && (helped == 0 || waited-helped > time.Second) {
			if err := w.stalled(mark); err != nil {
				return err
			}
			helped = clock.SinceBoot() - began
		}

		if waited > closeEnough { // the WAL sender of 12.3 does not report every position
			if err := p.from.exec(ctx, markSQL); err != nil {
				return err
			}
		}
		if err := clock.Sleep(ctx, min(time.Millisecond+waited/10, closeEnough)); err != nil {
			return err
		}
	}
}

// stallTimeout is how long a pass waits for an apply worker that keeps failing. One is restarted every five seconds.
const stallTimeout = 15 * time.Second

// wait returns the wait of a pass, which calls help while the apply worker is down.
func (r *replica) wait(help func(mark string) error) applyWait {
	stalls := 0
	stalled := func(mark string) error {
		stalls++
		if time.Duration(stalls)*time.Second > stallTimeout {
			return errBehind
		}
		return help(mark)
	}
	return applyWait{
		subscriptions: []string{r.slot(r.to.database)}, timeout: catchUpTimeout, patient: true, stalled: stalled,
	}
}

func (r *replica) catchUp(ctx context.Context) error {
	return r.await(ctx, r.wait(func(string) error { return nil }))
}

// passOldChanges is like catchUp for a stream with changes that To may not be able to take.
//
// The apply worker fails at a change unless To has a table of that name with all its columns, and a name or column may
// have existed only for a moment. But it then skips the change if the table is not part of the subscription. So if it
// fails, the obsolete objects are dropped, and placeholders are made for the tables that the stream names.
func (r *replica) passOldChanges(ctx context.Context, dropObsolete func() error) error {
	changes := 1000 // the slot's output goes to a temporary file, so it is read only as far as necessary
	return r.await(ctx, r.wait(func(mark string) error {
		if err := dropObsolete(); err != nil {
			return err
		}

		const objectInUse = "55006" // the worker is back
		changes = min(changes*4, 1<<28)
		if err := r.createPlaceholders(ctx, mark, changes); !hasCode(err, objectInUse) {
			return err
		}
		return nil
	}))
}

// placeholderComment marks the tables and schemas that are placeholders.
const placeholderComment = model.LinkPrefix + "placeholder"

// dropPlaceholdersSQL returns the statements that drop them.
const dropPlaceholdersSQL = `select format('drop %s %s', type, identity)
	from pg_description, pg_identify_object(classoid, objoid, 0)
	where objoid >= 16384 and description = '` + placeholderComment + `' and type in ('table', 'schema')
	order by type desc`

func (r *replica) dropPlaceholders(ctx context.Context) error {
	return r.to.execAll(ctx, dropPlaceholdersSQL)
}

func (r *replica) createPlaceholders(ctx context.Context, mark string, changes int) error {
	messages, err := structs[struct{ Data []byte }](ctx, r.from, `select distinct data
		from pg_logical_slot_peek_binary_changes($1, $2::pg_lsn, $3::int, 'proto_version', '1', 'publication_names', $4)
		where get_byte(data, 0) = ascii('R')`, r.slot(r.to.database), mark, changes, r.publications())
	if err != nil {
		return err
	}

	for _, message := range messages {
		sent, ok := parseRelation(message.Data)
		name := session.Quote(sent.schema, sent.name)
		if !ok || r.record.Tables[name] != "" {
			continue
		}

		err := r.to.execAll(ctx, `select format('create schema %s; comment on schema %1$s is %L', $1::text, $4::text)
				where to_regnamespace($1) is null
			union all select format('create table %s (); comment on table %1$s is %L', $2::text, $4::text)
				where to_regclass($2) is null
			union all select format('alter table %s add if not exists %I text', $2::text, c) from unnest($3::text[]) c
				where to_regclass($2) is null or obj_description(to_regclass($2), 'pg_class') = $4`,
			session.Quote(sent.schema), name, sent.columns, placeholderComment)
		if err != nil {
			return err
		}
	}
	return nil
}

// sentRelation is a table as the stream describes it.
type sentRelation struct {
	schema, name string
	columns      []string
}

// parseRelation reads a Relation message of version 1; see "Logical Replication Message Formats" in the manual.
func parseRelation(message []byte) (r sentRelation, ok bool) {
	in := bytes.NewBuffer(message)
	ok = true
	text := func() string {
		s, err := in.ReadString(0)
		ok = ok && err == nil
		return strings.TrimSuffix(s, "\x00")
	}

	in.Next(1 + 4) // the kind of message, and the OID
	r.schema = text()
	r.name = text()
	in.Next(1) // the replica identity
	var columns uint16
	if err := binary.Read(in, binary.BigEndian, &columns); err != nil {
		return r, false
	}

	for n := 0; n < int(columns) && ok; n++ {
		in.Next(1) // flags
		r.columns = append(r.columns, text())
		in.Next(4 + 4) // the type and its modifier
	}
	return r, ok
}
