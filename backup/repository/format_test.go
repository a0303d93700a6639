package repository

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/internal/formattest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

var sampleSegment = archive.WAL{History: history, SegmentSize: segment}.Key(segment)

// writeSampleRepository stores two base backups that share blocks, WAL, a dump and a snapshot.
func writeSampleRepository(t *testing.T, access Access) {
	s := newStore(t, access, 32<<10, 0, 100)
	s.backUp()
	s.write(0, 0, 100)
	s.backUp()
	r := s.open()
	check(t, r.write(sampleSegment, []byte("WAL")))
	check(t, r.write(dumpPrefix+"1/"+partName(dumpStream, 0), []byte("SQL")))
	check(t, r.commitDump(dumpRecord{Dump: model.Dump{ID: "1", Finished: day(1)}, Parts: 1}))
	check(t, (&Snapshot{Access: access, Installation: "prod", Portable: []byte("portable")}).save(day(1)))
}

func TestStableFormat(t *testing.T) {
	formattest.Each(t, func(f formattest.Release) {
		key := string(f.File("test.key", []byte(must(age.GenerateX25519Identity()).String())))
		access := Access{URL: f.Dir + "/repository", Identities: key}
		if f.Writing {
			check(f.T, os.Mkdir(access.URL, 0o755))
			writeSampleRepository(f.T, access)
			check(f.T, WriteKit(f.Dir+"/kit.age", exampleKit(), must(age.ParseX25519Identity(key)).Recipient()))
		}
		r := must(Open(access, "shop/blocks"))
		kit := must(ReadKit(f.Dir+"/kit.age", key, nil))
		facts := slices.Concat(f.Values("kit", kit), f.Values("kit files", kit.Files), f.Values("dumps", must(r.dumps())))
		for _, b := range must(r.Records()) {
			dir := f.TempDir()
			must(Pair{Repository: r}.Extract(f.Context(), b, into(dir)))
			facts = append(facts, f.Values(b.ID, b)...)
			for name, hash := range stateOf(dir) {
				facts = append(facts, fmt.Sprintf("%s restores %s as %x", b.ID, name, hash))
			}
		}
		f.Keeps("content.txt", append(facts,
			"segment "+must(read(r, sampleSegment)),
			"dump "+must(read(r, dumpPrefix+"1/"+partName(dumpStream, 0))),
			"snapshot "+string(must(LoadSnapshot(access, must(ListSnapshots(access))["prod"][0])))))
		f.Keeps("fields.txt", slices.Concat(formattest.Fields("record", Record{}), formattest.Fields("index", indexPart{}),
			formattest.Fields("dump", dumpRecord{}), formattest.Fields("kit", Kit{})))
	})
}
