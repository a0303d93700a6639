package logical

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/compare"
)

// largeObjectPiece is how many bytes of a large object are copied at a time. As text, they must fit into a message.
const largeObjectPiece = 512 << 10

// largeObjectStamps returns a value for each large object that changes whenever it does. For a superuser, that takes
// only the headers of its rows.
func (c *client) largeObjectStamps(ctx context.Context) (compare.LargeObjects, error) {
	oids, err := compare.ListLargeObjects(ctx, c.Conn)
	if err != nil {
		return nil, c.wrap(err)
	}
	if !c.superuser {
		all, err := compare.ReadLargeObjects(ctx, c.Conn, oids)
		return all, c.wrap(err)
	}

	type stamp struct {
		OID   uint32
		Value int64
	}
	all := compare.LargeObjects{}
	for batch := range slices.Chunk(oids, 50_000) {
		stamps, err := structs[stamp](ctx, c, `select m.oid, hashtextextended(concat_ws(' ', m.xmin,
				(select description from pg_description where objoid = m.oid and classoid = 'pg_largeobject'::regclass),
				(select sum(hashtextextended(xmin::text, pageno)) from pg_largeobject where loid = m.oid)), 0)
			from pg_largeobject_metadata m where oid between $1::oid and $2::oid`, batch[0], batch[len(batch)-1])
		if err != nil {
			return nil, err
		}
		for _, s := range stamps {
			all[s.OID] = s.Value
		}
	}
	return all, nil
}

// copyLargeObjects makes those of To equal to those of From, which no publication covers, and returns their stamps. It
// does not read objects whose stamps are the known ones.
func (p pair) copyLargeObjects(ctx context.Context, known compare.LargeObjects) (compare.LargeObjects, error) {
	if err := p.from.exec(ctx, "begin isolation level repeatable read read only"); err != nil {
		return nil, err
	}
	defer p.from.rollBack(ctx)

	stamps, err := p.from.largeObjectStamps(ctx)
	if err != nil {
		return nil, err
	}
	present, err := compare.ListLargeObjects(ctx, p.to.Conn)
	if err != nil {
		return nil, p.to.wrap(err)
	}
	assumed := compare.LargeObjects{}
	for _, oid := range present {
		assumed[oid] = known[oid]
	}

	unequal, err := p.unequalLargeObjects(ctx, stamps.Unequal(assumed))
	if err != nil {
		return nil, err
	}
	for _, oid := range unequal {
		if err := p.copyLargeObject(ctx, oid); err != nil {
			p.to.rollBack(ctx)
			return nil, fmt.Errorf("failed to copy large object %d: %w", oid, p.to.wrap(err))
		}
	}

	unequal, err = p.unequalLargeObjects(ctx, unequal)
	if len(unequal) > 0 {
		return nil, refused("large object %d of database %s differs from its new copy", unequal[0], p.to.database)
	}
	return stamps, err
}

func (p pair) unequalLargeObjects(ctx context.Context, oids []uint32) ([]uint32, error) {
	from, to, err := both(ctx, p, func(ctx context.Context, conn *pgx.Conn) (compare.LargeObjects, error) {
		return compare.ReadLargeObjects(ctx, conn, oids)
	})
	if err != nil {
		return nil, err
	}
	return from.Unequal(to), nil
}

// copyLargeObject removes it from To if From lacks it.
func (p pair) copyLargeObject(ctx context.Context, oid uint32) error {
	var piece []byte
	var attributes string
	var exists bool
	err := p.from.QueryRow(ctx, `select m.oid is not null, lo_get(m.oid, 0, $2::int), case when m.oid is null then ''
		else concat(format('alter large object %s owner to %s; comment on large object %1$s is %3$L;',
				m.oid, lomowner::regrole, obj_description(m.oid, 'pg_largeobject')),
			case when lomacl is not null then format('revoke all on large object %s from %s;', m.oid, lomowner::regrole) end,
			(select string_agg(format('grant %s on large object %s to %s %s;', privilege_type, m.oid,
				case grantee when 0 then 'public' else grantee::regrole::text end,
				case when is_grantable then 'with grant option' end), '') from aclexplode(nullif(lomacl, '{}')))) end
		from (select) one left join pg_largeobject_metadata m on m.oid = $1::oid`, oid, largeObjectPiece).
		Scan(&exists, &piece, &attributes)
	if err != nil {
		return p.from.wrap(err)
	}

	err = p.to.exec(ctx, beginLoadSQL+`select lo_unlink(oid) from pg_largeobject_metadata where oid = $1::oid;
		select lo_from_bytea($1::oid, coalesce($2::bytea, '')) where $3::bool`, oid, piece, exists)
	for offset := int64(largeObjectPiece); err == nil && len(piece) == largeObjectPiece; offset += largeObjectPiece {
		piece, err = scalar[[]byte](ctx, p.from, "select lo_get($1::oid, $2::bigint, $3::int)", oid, offset, largeObjectPiece)
		if err == nil {
			err = p.to.exec(ctx, "select lo_put($1::oid, $2::bigint, $3::bytea)", oid, offset, piece)
		}
	}
	if err != nil {
		return err
	}
	return p.to.exec(ctx, attributes+"commit")
}
