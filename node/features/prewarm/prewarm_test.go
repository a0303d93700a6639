package prewarm

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/process"
)

func TestSpansAgreeWithBitmaps(t *testing.T) {
	of := func(bitmap uint64) spans {
		set := blockSet{}
		set.addBitmap(segment{}, 0, 1, bitmap)
		return set[segment{}]
	}

	for a := range uint64(256) {
		for b := range uint64(256) {
			if !reflect.DeepEqual(of(a).union(of(b)), of(a|b)) || !reflect.DeepEqual(of(a).without(of(b)), of(a&^b)) {
				t.Fatalf("%08b and %08b", a, b)
			}
		}
	}
}

// scattered returns files that each have count hot blocks, at random distances up to maxDistance.
func scattered(files, count, maxDistance uint32) blockSet {
	random := rand.New(rand.NewPCG(1, 1))
	blocks := blockSet{}
	for n := range files {
		var all spans
		var block uint32
		for range count {
			block += 1 + random.Uint32N(maxDistance)
			all = all.extend(span{block, block + 1}, 0)
		}
		blocks[segment{database: 16384 + n%2, tablespace: pgdata.DefaultTablespace, relation: 20000 + 3*n}] = all
	}
	return blocks
}

func TestRecordIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		blocks          blockSet
		exact, complete bool
	}{
		"few blocks":            {scattered(10, 1000, 100), true, true},
		"100,000 tables":        {scattered(100_000, 3, 1), true, true},
		"fragmented":            {scattered(30, 10_000, 8), false, true},
		"scattered across 4 TB": {scattered(4000, 50, 2000), false, false},
	} {
		packed := pack(c.blocks)
		got, err := unpack(packed)
		if err != nil || len(got) == 0 {
			t.Fatalf("%s: %d files, %v", name, len(got), err)
		}

		complete := true
		for file, all := range c.blocks {
			complete = complete && len(all.without(got[file])) == 0
		}
		if exact := reflect.DeepEqual(got, c.blocks); exact != c.exact || complete != c.complete {
			t.Errorf("%s: exact %v, complete %v", name, exact, complete)
		}
		text, _ := json.Marshal(record{Tiers: [tiers][]byte{packed, packed, packed}})
		if len(text) > handover.MaxSectionSize {
			t.Errorf("%s: %d bytes", name, len(text))
		}
	}
}

func TestMalformedRecordIsRefused(t *testing.T) {
	for name, plain := range map[string][]byte{
		"truncated":          {1, 1, 1},
		"unknown fork":       {1, 1, 1, 9, 0, 0},
		"missing spans":      {1, 1, 1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f},
		"beyond the segment": {1, 1, 1, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0x0f, 2},
	} {
		packed, _ := compress(plain)
		if blocks, err := unpack(packed); err == nil {
			t.Errorf("%s: %v", name, blocks)
		}
	}
}

func TestRecordOfDeposedPrimaryIsIgnored(t *testing.T) {
	k := keeper{latest: record{Epoch: 2, Round: 1}}
	entries := []handover.Entry[record]{
		{Host: "deposed", Epoch: 9, Value: record{Epoch: 3, Round: 2}},
		{Host: "current", Epoch: 3, Value: record{Epoch: 1, Round: 3}}, // of its earlier term
	}
	if got := k.adopt(currentRecord(entries, "current", 3)); got.Round != 1 {
		t.Errorf("adopted %+v", got)
	}

	entries[1].Value.Epoch = 3
	if got := k.adopt(currentRecord(entries, "current", 3)); got.Round != 3 {
		t.Errorf("kept %+v", got)
	}
}

func TestColdPrimaryPassesOnItsPredecessorsBlocks(t *testing.T) {
	file := segment{relation: 1}
	current := term{inherited: record{Tiers: hotSet{{file: {{0, 100}}}}.pack()}}

	for age, want := range map[time.Duration]spans{time.Minute: {{0, 100}, {200, 201}}, time.Hour: {{200, 201}}} {
		current.setBlocks(hotSet{{file: {{200, 201}}}}, age)
		if got, err := current.published.unpack(); err != nil || !reflect.DeepEqual(got[tierReused][file], want) {
			t.Errorf("after %s: %v, %v", age, got, err)
		}
	}
}

func TestBudget(t *testing.T) {
	// Of 1,100 hot blocks, 100 are cached. All numbers are blocks.
	for name, c := range map[string]struct {
		host, cgroup, free int64
		instances          int
		hasReaders         bool
		want               int64
	}{
		"ample":                     {4000, 4000, 0, 1, false, 1000},
		"small cgroup":              {4000, 400, 0, 1, false, 200},
		"ten clusters":              {4000, 4000, 0, 10, false, 200},
		"ten clusters, free memory": {4000, 4000, 700, 10, false, 700},
		"readers":                   {4000, 4000, 0, 1, true, 0},
		"readers, free memory":      {4000, 4000, 50, 1, true, 50},
	} {
		room := process.CacheRoom{
			Host: c.host * pgdata.PageSize, Cgroup: c.cgroup * pgdata.PageSize, Free: c.free * pgdata.PageSize,
		}
		b := budgetOf(room, c.instances, c.hasReaders)
		got := b.admit(spans{{0, 100}}, spans{{100, 600}}).bytes() + b.admit(nil, spans{{0, 500}}).bytes()
		if got != c.want*pgdata.PageSize {
			t.Errorf("%s: admitted %d blocks, want %d", name, got/pgdata.PageSize, c.want)
		}
	}
}

func TestReadersAreToldFromMonitoring(t *testing.T) {
	var w readerWatch
	for _, step := range []struct {
		now, cpu time.Duration
		want     bool
	}{
		{time.Minute, 20 * time.Millisecond, false},
		{2 * time.Minute, 5 * time.Second, true},
		{6 * time.Minute, 5 * time.Second, true},
		{7 * time.Minute, 5 * time.Second, true},
		{12 * time.Minute, 5100 * time.Millisecond, false},
	} {
		if got := w.observe(step.now, step.cpu); got != step.want {
			t.Errorf("at %s: %v", step.now, got)
		}
	}
}
