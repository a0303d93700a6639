package compare

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/session"
)

// access says how a session can read a table without lending its rights to the table's owner.
//
// To plan a query, PostgreSQL evaluates the expressions of the table's indexes and statistics. It is no use to look for
// those first, since a reader's lock does not keep new ones out. So the choice depends on who could have made one.
type access struct {
	// Author owns the table or one of which it is a partition, and is neither a superuser nor the session's user. If
	// there is no such role, it is empty.
	Author string

	ArrayType uint32   // of the table's rows; see Table.queryDigest
	Generated []string // the columns that COPY refuses, quoted
	CanCopy   bool     // COPY accepts this kind of relation
	CanRunAs  bool     // session.Privileged.RunAs works
}

const accessSQL = `select coalesce(author.rolname::text, ''), t.typarray,
		array(select quote_ident(attname) from pg_attribute where attrelid = c.oid and attgenerated <> ''),
		c.relkind = 'r' or current_setting('server_version_num')::int >= 180000,
		current_setting('is_superuser')::bool and not pg_is_in_recovery()
	from pg_class c join pg_type t on t.oid = c.reltype left join lateral (
		select rolname from pg_class a join pg_roles r on r.oid = a.relowner
		where a.oid = any (c.oid || array(select relid::oid from pg_partition_ancestors(c.oid)))
			and not rolsuper and rolname <> session_user
		order by a.oid <> c.oid, a.oid limit 1) author on true
	where c.oid = $1::text::regclass`

func (t Table) readAccess(ctx context.Context, conn *pgx.Conn) (a access, err error) {
	err = conn.QueryRow(ctx, accessSQL, t.Name).Scan(&a.Author, &a.ArrayType, &a.Generated, &a.CanCopy, &a.CanRunAs)
	return a, err
}

func (a access) isTrusted() bool { return a.Author == "" }

func (a access) canQuery() bool { return a.isTrusted() || a.CanRunAs }

// refusal explains why a session that cannot query the table leaves something out.
func (a access) refusal(side int, what string) error {
	return unreadable(side, fmt.Sprintf("a query of %s could run code of %s with the rights of this session; "+
		"use --user %[2]s, or connect to a primary as a superuser", what, Unquote(session.Quote(a.Author))))
}

// digests reads a table on both sides in the same way, and runs no code with more rights than its owner has. If there
// is an error, isPartial says whether the digests still cover all but the columns that it names.
func (s sessions) digests(ctx context.Context, t Table) (both [2]Digest, isPartial bool, err error) {
	sides, err := readBoth(ctx, s, t.readAccess)
	if err != nil {
		return both, false, err
	}
	a, b := sides[0], sides[1]

	stored := t
	var generated []string
	stored.Columns = nil
	for _, column := range t.Columns {
		if slices.Contains(a.Generated, column) || slices.Contains(b.Generated, column) {
			generated = append(generated, column)
		} else {
			stored.Columns = append(stored.Columns, column)
		}
	}

	// COPY goes before the confinement, which needs a transaction that writes.
	canCopy := a.CanCopy && b.CanCopy
	prefersCopy := canCopy && len(generated) == 0 && (!a.isTrusted() || !b.isTrusted())
	obstacle := slices.IndexFunc(sides[:], func(side access) bool { return !side.canQuery() })
	switch {
	case prefersCopy:
		both, err = readBoth(ctx, s, t.copyDigest)
	case obstacle < 0:
		both, err = onBoth(func(n int) (Digest, error) { return t.queryDigest(ctx, s[n], sides[n]) })
	case !canCopy:
		err = sides[obstacle].refusal(obstacle, "its rows")
	default:
		both, err = readBoth(ctx, s, stored.copyDigest)
		if err == nil {
			what := "its generated columns (" + Unquote(strings.Join(generated, ", ")) + ")"
			return both, true, sides[obstacle].refusal(obstacle, what)
		}
	}
	return both, false, err
}

// queryDigest is like Digest, for an access that can query the table.
func (t Table) queryDigest(ctx context.Context, conn *pgx.Conn, a access) (d Digest, err error) {
	if !a.isTrusted() {
		return t.confinedDigest(ctx, session.Privileged{Conn: conn}, a.Author)
	}

	// If the name has passed to another relation meanwhile, the types differ, and the query fails before it is planned.
	sql := t.DigestSQL() + " r where true or array_eq(array[r.*], $1)"
	result := conn.PgConn().ExecParams(ctx, sql, [][]byte{nil}, []uint32{a.ArrayType}, nil, nil).Read()
	if result.Err != nil {
		return d, result.Err
	}
	err = pgx.ScanRow(conn.TypeMap(), result.FieldDescriptions, result.Rows[0], &d.Rows, &d.Checksum)
	return d, err
}

// confinedDigest runs the query as a role, with temporary objects in a transaction that it rolls back.
func (t Table) confinedDigest(ctx context.Context, c session.Privileged, role string) (d Digest, err error) {
	r, err := c.OwnerOf(ctx, "", role)
	if err != nil {
		return d, err
	}

	defer func() { err = errors.Join(err, c.Run(ctx, "rollback")) }()
	err = c.Run(ctx, `begin read write; set local session_replication_role = replica;
		create temporary table pgctl_result (a bigint, b bigint); grant insert on pg_temp.pgctl_result to `+r.Name)
	if err != nil {
		return d, err
	}
	if err := c.RunAs(ctx, r, "insert into pg_temp.pgctl_result "+t.DigestSQL()); err != nil {
		return d, err
	}

	rows, _ := c.Query(ctx, "select a, b from pg_temp.pgctl_result", pgx.QueryExecModeExec) // rows has the error
	return pgx.CollectExactlyOneRow(rows, pgx.RowToStructByPos[Digest])
}

// copyDigest reads a table with COPY, which is not planned and so evaluates nothing. The server sends all rows, in its
// own encoding. The checksum is not that of Digest.
func (t Table) copyDigest(ctx context.Context, conn *pgx.Conn) (Digest, error) {
	source := t.Name
	if len(t.Columns) > 0 {
		source += " (" + strings.Join(t.Columns, ", ") + ")"
	}

	var sum rowSum
	tag, err := conn.PgConn().CopyTo(ctx, &sum, "copy "+source+" to stdout (encoding 'SQL_ASCII')")
	if len(t.Columns) == 0 { // COPY has then sent those that only this side has
		sum = 0
	}
	return Digest{Rows: tag.RowsAffected(), Checksum: int64(sum & math.MaxInt64)}, err
}

// rowSum adds up the hashes of what is written to it. COPY sends each row in a message of its own.
type rowSum uint64

func (s *rowSum) Write(row []byte) (int, error) {
	hash := sha256.Sum256(row)
	*s += rowSum(binary.BigEndian.Uint64(hash[:]))
	return len(row), nil
}
