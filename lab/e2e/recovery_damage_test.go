package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
)

// damageShape is a way in which a file goes wrong.
type damageShape string

const (
	flipped   damageShape = "flipped bytes"
	truncated damageShape = "truncation"
	zeroed    damageShape = "zeroes"
	removed   damageShape = "removal"
	stale     damageShape = "stale contents"
)

// inflict damages a file. older is what a stale one holds.
func (shape damageShape) inflict(files fileTree, name string, older []byte) error {
	const page = 8192
	content, err := files.read(name)
	if err != nil {
		return err
	}
	middle := len(content) / 2
	if middle > page {
		middle -= middle % page // the rest of a table still looks whole
	}

	switch shape {
	case flipped:
		for i := middle; i < middle+4; i++ {
			content[i] ^= 0xff
		}
	case truncated:
		content = content[:middle]
	case zeroed:
		clear(content[middle:min(middle+page, len(content))])
	case removed:
		return files.remove(name)
	case stale:
		content = older
	}
	return files.write(name, content)
}

// storedFile is a kind of file in a repository.
type storedFile struct {
	name    string
	weight  float64
	pattern string // a regular expression for the path in a series; ID stands for a backup or a segment
}

var (
	storedPack    = storedFile{"a pack", 0.4, `/packs-ID/\d+$`}
	storedIndex   = storedFile{"an index", 0.15, `/backup-ID/index\.\d+$`}
	storedRecord  = storedFile{"the record of a backup", 0.15, `/catalog/ID\.json$`}
	storedSegment = storedFile{"archived WAL", 0.2, `/[0-9A-F]{8}/ID$`}
)

// damageOperations begin by ending any fault, so that it is clear what pgctl must find.
func damageOperations() (all []recoveryOperation) {
	for _, shape := range []damageShape{flipped, truncated, zeroed, removed, stale} {
		by := " by " + string(shape)
		all = append(all, recoveryOperation{
			name: "damage the primary" + by, weight: 0.25, lure: 2, needs: (*rr).haveStandby,
			run: func(r *rr) { r.repair(r.damageInstance(shape, r.prepareTable(), true)) },
		}, recoveryOperation{
			name: "damage a standby" + by, weight: 0.25, lure: 2, needs: (*rr).haveStandby,
			run: func(r *rr) { r.repair(r.damageInstance(shape, r.prepareTable(), false)) },
		}, recoveryOperation{
			name: "back up a standby that is damaged" + by, weight: 0.4, lure: 2, shrinks: true, needs: (*rr).haveStandby,
			run: func(r *rr) { r.backUpDamagedStandby(shape) },
		})

		if shape == flipped || shape == removed { // the others show only beside an intact instance
			all = append(all, recoveryOperation{
				name: "damage all instances" + by, weight: 0.4, lure: 2, needs: (*rr).haveStandby,
				run: func(r *rr) { r.damageAllInstances(shape) },
			})
		}

		for _, kind := range []storedFile{storedPack, storedIndex, storedRecord, storedSegment} {
			all = append(all, recoveryOperation{
				name: "damage " + kind.name + by, weight: kind.weight, lure: 2, shrinks: true, needs: (*rr).start,
				run: func(r *rr) { r.damageRepository(kind, shape) },
			})
		}
	}
	return all
}

// summedPrefix begins the names of the tables whose sum is a fact.
const summedPrefix = "summed"

// frozenTable is a table that nothing writes to any more.
type frozenTable struct {
	path  string // in a data directory
	older []byte // its file before the last update
}

// becomeHealthy ends any fault. A step during a lasting one may have left a consumer that must start over.
func (r *recoveryRound) becomeHealthy() {
	r.calm()
	r.checkFeed()
	waitHealthy(r.t, r.name, r.Instances-1)
}

// prepareTable ends any fault, and creates a table that all instances have on their disks.
func (r *recoveryRound) prepareTable() (table frozenTable) {
	r.becomeHealthy()
	name := r.newName(summedPrefix)
	s := &backupStory{t: r.t}

	r.sql(oracle.Change{}, "create schema if not exists aside; create table aside.%s "+
		"with (fillfactor = 40, autovacuum_enabled = off) as select -generate_series(1, 10000) n", name)
	r.sql(oracle.Change{}, "vacuum freeze aside.%s", name)
	r.sql(oracle.Change{}, "checkpoint")
	table.path = s.query(r.ledger.target(), "pg_relation_filepath('aside."+name+"')")
	primary, _ := primaryOf(r.t, r.name)
	var err error
	table.older, err = directoryFiles(dataDirOf(r.t, r.name, primary)).read(table.path)
	if err != nil {
		r.t.Fatal(err)
	}

	r.sql(oracle.Change{}, "update aside.%s set n = abs(n)", name)
	r.sql(oracle.Change{}, "vacuum freeze aside.%s", name)
	r.sql(oracle.Change{Fact: "table " + name + " sums to 50005000"},
		"alter table if exists aside.%s set schema public", name)

	r.sql(oracle.Change{}, "checkpoint")
	r.awaitReplay()
	for _, standby := range standbysOf(r.t, r.name) {
		execOn(r.t, r.name, standby.Name, "checkpoint")
	}
	return table
}

// damageInstance damages a table on the disk of the primary or the standby, and returns that instance.
func (r *recoveryRound) damageInstance(shape damageShape, table frozenTable, ofPrimary bool) model.Instance {
	primary, _ := primaryOf(r.t, r.name)
	instances := readDetail(r.t, r.name).Instances
	victim := instances[slices.IndexFunc(instances, func(i api.InstanceDetail) bool {
		return (i.Name == primary) == ofPrimary
	})].Instance

	r.damages++
	r.harmed = append(r.harmed, victim.Name)
	r.logf("damaging %s of %s", table.path, victim.Name)
	if err := shape.inflict(directoryFiles(dataDirOf(r.t, r.name, victim.Name)), table.path, table.older); err != nil {
		r.t.Fatal(err)
	}
	return victim
}

// repair expects that a scrub reports the damage, and that pgctl repairs what it calls damaged. Where pgctl cannot tell
// which instance is right, or has repaired too often, the test does what an operator would.
func (r *recoveryRound) repair(victim model.Instance) {
	current := func() (i model.Instance, replaced bool) {
		for _, i := range readDetail(r.t, r.name).Instances {
			if i.Incarnation == victim.Incarnation {
				return i.Instance, false
			}
		}
		return i, true
	}

	if _, replaced := current(); !replaced {
		out, err := r.inTurn("scrub", r.name)
		if _, replaced := current(); err == nil && !replaced {
			r.t.Errorf("UNNOTICED DAMAGE in %s:\n%s", victim.Name, out)
		}
	}
	if i, replaced := current(); !replaced && (!i.Damaged() || r.damages > 2) {
		r.logf("repairing %s by hand", victim.Name)
		r.calm()
		if primary, _ := primaryOf(r.t, r.name); primary == victim.Name {
			pgctlStep("switchover NAME --yes")(r)
		}
		if _, replaced := current(); !replaced {
			r.do("", "instance", "reinit", victim.Name, "--yes", operationTimeout)
		}
	}
	eventually(r.t, victim.Name+" is repaired", func() (bool, string) {
		i, replaced := current()
		return replaced, toJSON(i.Scrub)
	})
	r.checkRepaired()
}

func (r *recoveryRound) checkRepaired() {
	r.calm()
	if out, err := r.inTurn("scrub", r.name); err != nil {
		r.t.Errorf("a scrub fails after the repair:\n%s", out)
	}
	awaitSoundBackups(r.t, r.name)
	r.checkStandbys()
}

// damageAllInstances leaves a table intact only in the repository.
func (r *recoveryRound) damageAllInstances(shape damageShape) {
	table := r.prepareTable()
	r.backUp()
	r.mustWrite()

	standby := r.damageInstance(shape, table, false)
	primary := r.damageInstance(shape, table, true)
	r.damages-- // each has been damaged once
	if out, err := r.inTurn("scrub", r.name); err == nil {
		r.t.Errorf("UNNOTICED DAMAGE in all instances:\n%s", out)
	}

	for _, victim := range []model.Instance{standby, primary} {
		eventually(r.t, victim.Name+" is repaired", func() (bool, string) { return r.isRepaired(victim) })
	}
	r.checkRepaired()
}

// isRepaired reports whether an instance has another incarnation. It reinitializes a standby that pgctl has repaired
// too often, as an operator would.
func (r *recoveryRound) isRepaired(victim model.Instance) (bool, string) {
	status := readStatus(r.t, r.name)
	for _, i := range readDetail(r.t, r.name).Instances {
		if i.Incarnation != victim.Incarnation {
			continue
		}
		if i.Damaged() && i.LastScrub().RepairObstacle() != "" && status.Operations == nil {
			_, _ = runCLI("", "instance", "reinit", i.Name, "--yes", "--wait=false") // refused while it is the primary
		}
		return false, toJSON(status)
	}
	return true, ""
}

// backUpDamagedStandby repeats backups and drills until they could have displaced the backup from before the damage.
func (r *recoveryRound) backUpDamagedStandby(shape damageShape) {
	table := r.prepareTable()
	r.limitRetention()
	r.backUpAndProve()

	victim := r.damageInstance(shape, table, false)
	for range fewBackups {
		b := r.backUp()
		if model.HasSource(b.Sources, victim.Incarnation) {
			r.harmed = append(r.harmed, b.ID)
		}
		r.passesDrill(b)
	}
	if backups := r.idleBackups().Backups; !slices.ContainsFunc(backups, r.passesDrill) {
		r.t.Fatalf("LAST GOOD BACKUP EXPIRED: none of the remaining %d passes a drill", len(backups))
	}
	r.copyLatest()

	r.repair(victim)
	r.backUpAndProve()
}

// damageRepository damages a file of a new backup, or the WAL after it. Drills must then find all that cannot be
// restored, which the later steps rely on, and the next backup must be good.
func (r *recoveryRound) damageRepository(kind storedFile, shape damageShape) {
	r.prepareTable()
	earlier := r.storedFiles(r.newestBackup(), kind, `\w+`)
	older, err := r.site.files.read(earlier[len(earlier)-1])
	if err != nil {
		r.t.Fatal(err)
	}

	first := r.backUp()
	id := first.ID
	if kind == storedSegment {
		id = r.archiveRow(first)
		r.archiveRow(first) // so that the damage is not at the end
	}
	names := r.storedFiles(first, kind, id)
	name := names[int(r.target.Fraction*float64(len(names)))]
	r.logf("damaging %s", name)
	r.harmed = append(r.harmed, first.ID)
	if err := shape.inflict(r.site.files, name, older); err != nil {
		r.t.Fatal(err)
	}

	switch {
	case kind == storedPack && (shape == truncated || shape == removed): // a listing shows that
		r.backUpAndProve()
	case kind == storedPack:
		r.harmed = append(r.harmed, r.backUp().ID) // it may build on the damaged block
	}
	for _, b := range r.idleBackups().Backups {
		if b.ID >= first.ID && slices.Contains(r.harmed, b.ID) {
			r.passesDrill(b)
		}
	}
	r.backUpAndProve()
}

// archiveRow writes a row, and returns the name of its segment once that is in the series of b.
func (r *recoveryRound) archiveRow(b model.BaseBackup) string {
	r.mustWrite()
	segment := (&backupStory{t: r.t}).query(r.ledger.target(), "pg_walfile_name(pg_switch_wal() - 1)")
	r.storedFiles(b, storedSegment, segment)
	return segment
}

// storedFiles waits until the series of b has files of a kind, and returns them.
func (r *recoveryRound) storedFiles(b model.BaseBackup, kind storedFile, id string) (names []string) {
	pattern := strings.Replace(kind.pattern, "ID", id, 1)
	eventually(r.t, "the repository has "+pattern, func() (bool, string) {
		all, err := r.site.files.list(fmt.Sprint(r.repository, "/", r.name))
		for _, record := range all {
			if series, ok := strings.CutSuffix(record, "/catalog/"+b.ID+".json"); ok {
				wanted := regexp.MustCompile("^" + regexp.QuoteMeta(series) + pattern)
				names = slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !wanted.MatchString(name) })
			}
		}
		return err == nil && len(names) > 0, fmt.Sprint(all, err)
	})
	return names
}

// fileTree gives access to files behind the back of pgctl. Names are relative paths.
type fileTree interface {
	list(dir string) ([]string, error) // recursively, in order
	read(name string) ([]byte, error)
	write(name string, content []byte) error
	remove(name string) error
}

type directoryFiles string

func (d directoryFiles) path(name string) string { return filepath.Join(string(d), name) }

func (d directoryFiles) list(dir string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(string(d)), dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	})
	return names, err
}

func (d directoryFiles) read(name string) ([]byte, error) { return os.ReadFile(d.path(name)) }

func (d directoryFiles) write(name string, content []byte) error {
	return os.WriteFile(d.path(name), content, 0o600) // the file keeps its owner and mode
}

func (d directoryFiles) remove(name string) error { return os.Remove(d.path(name)) }

type bucketFiles struct{ client *minio.Client }

func newBucketFiles(t *testing.T, endpoint string) bucketFiles {
	client, err := minio.New(parseURL(t, endpoint).Host,
		&minio.Options{Creds: credentials.NewStaticV4(s3test.AccessID, s3test.AccessKey, ""), Region: "us-east-1"})
	if err != nil {
		t.Fatal(err)
	}
	return bucketFiles{client}
}

func (b bucketFiles) list(dir string) (names []string, err error) {
	options := minio.ListObjectsOptions{Prefix: dir + "/", Recursive: true}
	for object := range b.client.ListObjectsIter(context.Background(), s3test.Bucket, options) {
		if object.Err != nil {
			return nil, object.Err
		}
		names = append(names, object.Key)
	}
	return names, nil
}

func (b bucketFiles) read(name string) ([]byte, error) {
	object, err := b.client.GetObject(context.Background(), s3test.Bucket, name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

func (b bucketFiles) write(name string, content []byte) error {
	_, err := b.client.PutObject(context.Background(), s3test.Bucket, name, bytes.NewReader(content),
		int64(len(content)), minio.PutObjectOptions{})
	return err
}

func (b bucketFiles) remove(name string) error {
	return b.client.RemoveObject(context.Background(), s3test.Bucket, name, minio.RemoveObjectOptions{})
}
