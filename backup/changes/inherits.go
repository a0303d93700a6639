package changes

import (
	"slices"

	"github.com/pgctl/pgctl/api"
)

// effect is what a transaction has done to one table.
type effect struct {
	table row
	rows  int64 // 0 for a drop or truncation
}

// effects has those of one transaction, by the OIDs of the tables.
type effects map[effectKey]map[uint32]effect

type effectKey struct {
	kind     api.ChangeKind
	database uint32
}

func (all effects) add(kind api.ChangeKind, database uint32, table row, rows int64) {
	key := effectKey{kind, database}
	if all[key] == nil {
		all[key] = map[uint32]effect{}
	}
	all[key][table.oid()] = effect{table, all[key][table.oid()].rows + rows}
}

// hierarchy relates the effects of one kind to the partitions and inheritance of their database.
type hierarchy struct {
	*state
	effectKey
	effects  map[uint32]effect
	children map[uint32][]uint32 // of the first parent only, so that no table is counted twice
}

// describe returns a change for each table, except that one statement on a parent is one change of that parent.
func (s *state) describe(key effectKey, effects map[uint32]effect) (changes []api.DataChange) {
	parents := map[uint32]uint32{}
	s.Names.each(pgInherits, key.database, func(_ place, t tuple) {
		if t.Row.isFirstParent() && s.Names.isVisible(t) {
			parents[t.Row.oid()] = t.Row.parent()
		}
	})

	roots := map[uint32]bool{}
	for oid := range effects {
		for seen := map[uint32]bool{oid: true}; parents[oid] != 0; oid = parents[oid] {
			if seen[parents[oid]] { // only a damaged catalog has a cycle
				delete(parents, oid)
				break
			}
			seen[parents[oid]] = true
		}
		roots[oid] = true
	}

	h := hierarchy{state: s, effectKey: key, effects: effects, children: map[uint32][]uint32{}}
	for child, parent := range parents {
		h.children[parent] = append(h.children[parent], child)
	}
	for root := range roots {
		changes = append(changes, h.changesBelow(root, nil)...)
	}
	return changes
}

// changesBelow returns the changes of a table and its descendants.
func (h hierarchy) changesBelow(oid uint32, ancestors []uint32) (changes []api.DataChange) {
	affected := h.affected(oid)
	if len(affected) == 0 {
		return nil
	}
	if h.standsFor(oid) && h.table(oid) != nil {
		return h.change(oid, affected, ancestors)
	}

	if _, ok := h.effects[oid]; ok {
		changes = h.change(oid, []uint32{oid}, ancestors)
	}
	for _, child := range h.children[oid] {
		changes = append(changes, h.changesBelow(child, append(ancestors, oid))...)
	}
	return changes
}

// affected returns those of a table and its descendants that have an effect.
func (h hierarchy) affected(oid uint32) (oids []uint32) {
	if _, ok := h.effects[oid]; ok {
		oids = append(oids, oid)
	}
	for _, child := range h.children[oid] {
		oids = append(oids, h.affected(child)...)
	}
	return oids
}

// standsFor reports whether a table's name is right for all effects on it and its descendants. For rows, it must be the
// lowest that covers them. A drop or truncation must have spared none.
func (h hierarchy) standsFor(oid uint32) bool {
	_, itself := h.effects[oid]
	children := h.children[oid]
	if h.kind == api.DeleteRows || h.kind == api.UpdateRows {
		isSpared := func(child uint32) bool { return h.affected(child) == nil }
		return itself || len(slices.DeleteFunc(slices.Clone(children), isSpared)) > 1
	}

	if !itself { // a partitioned table has no file that a truncation could replace
		if table := h.table(oid); h.kind != api.Truncate || table == nil || !h.Names.isPartitioned(table) {
			return false
		}
	}
	return !slices.ContainsFunc(children, func(child uint32) bool { return !h.standsFor(child) })
}

// table returns a row of pg_class, or nil if it is unknown.
func (h hierarchy) table(oid uint32) row {
	if e, ok := h.effects[oid]; ok {
		return e.table
	}
	return h.Names.row(pgClass, h.database, oid)
}

// change returns the sum of some effects under the name of one table, unless they are only a few rows.
func (h hierarchy) change(oid uint32, affected, ancestors []uint32) []api.DataChange {
	var rows int64
	for _, member := range affected {
		rows += h.effects[member].rows
	}
	if rows > 0 && rows < api.ManyRows {
		return nil
	}

	names := func(oids []uint32) (all []string) {
		for _, other := range oids {
			if other == oid {
				continue
			}
			if name := h.qualify(h.database, h.table(other)); name != "" {
				all = append(all, name)
			}
		}
		return all
	}
	change := h.ofTable(h.kind, h.database, h.table(oid))
	change.Rows = rows
	change.Children = slices.Sorted(slices.Values(names(affected)))
	change.Parents = names(ancestors)
	return []api.DataChange{change}
}
