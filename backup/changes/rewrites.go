package changes

import (
	"slices"

	"github.com/pgctl/pgctl/api"
)

// A rewrite fills a new table, swaps the files of the two, and drops the new one. VACUUM FULL, ALTER TABLE and
// pg_squeeze do that in one transaction. pg_repack takes several, and logs concurrent changes in a further table.

// retraction is the kind of a change that is never listed. It says that a table has only served a rewrite.
const retraction api.ChangeKind = "retraction"

type tableID struct{ Database, OID uint32 }

// isYounger compares two OIDs, which wrap around.
func isYounger(oid, other uint32) bool { return oid != other && oid-other < 1<<31 }

// noteSwaps returns the file nodes that were not created empty for a table that has got them in a transaction. It
// remembers the younger of two tables that have swapped files, if that is older than the transaction.
func (s *state) noteSwaps(t *transaction) map[uint32]bool {
	swapped := map[uint32]bool{}
	holders := map[uint32]uint32{} // by file node
	for _, rows := range []map[place]row{t.Removed, t.Added} {
		for at, r := range rows {
			if s.Names.Catalogs[at.File.Node] != pgClass || r.fileNode() == 0 {
				continue
			}
			older, younger := holders[r.fileNode()], r.oid()
			holders[r.fileNode()] = r.oid()
			if older == 0 || older == younger {
				continue
			}

			// A table's first file has its OID. Any other that is new comes from a truncation, even if it is passed on.
			file := fileID{at.File.Database, r.fileNode()}
			swapped[file.Node] = file.Node == older || file.Node == younger || s.Names.table(file) != nil
			if isYounger(older, younger) {
				older, younger = younger, older
			}
			if s.Names.isTable(r) && s.Names.row(pgClass, at.File.Database, younger) != nil {
				s.Leftovers[tableID{at.File.Database, younger}] = older
			}
		}
	}
	return swapped
}

// excuseHelpers removes the drops that clean up after a rewrite, and returns a retraction for each.
func (s *state) excuseHelpers(found effects) (retractions []api.DataChange) {
	for id, oid := range s.Leftovers {
		dropped := found[effectKey{api.DropTable, id.Database}]
		leftover := dropped[id.OID].table
		if leftover == nil {
			continue
		}
		delete(s.Leftovers, id)

		rewritten := s.Names.row(pgClass, id.Database, oid)
		if rewritten == nil || dropped[oid].table != nil {
			continue
		}
		for _, e := range dropped {
			if isHelper(e.table, leftover, rewritten) {
				delete(dropped, e.table.oid())
				retractions = append(retractions, s.ofTable(retraction, id.Database, e.table))
			}
		}
	}
	return retractions
}

// isHelper judges a table that is dropped together with the leftover of a rewrite. It is a helper too if it was created
// before that, in a schema of their own.
func isHelper(table, leftover, rewritten row) bool {
	isBetween := isYounger(table.oid(), rewritten.oid()) && isYounger(leftover.oid(), table.oid())
	isApart := table.namespace() == leftover.namespace() && table.namespace() != rewritten.namespace()
	return table.oid() == leftover.oid() || (isBetween && isApart)
}

// appendChanges adds changes to a list. A retraction instead removes those to the rows of its table.
func appendChanges(list, changes []api.DataChange) []api.DataChange {
	for _, c := range changes {
		if c.Kind != retraction {
			list = append(list, c)
			continue
		}
		list = slices.DeleteFunc(list, func(earlier api.DataChange) bool {
			return earlier.Rows > 0 && earlier.Database == c.Database && earlier.Describe() == c.Describe()
		})
	}
	return list
}
