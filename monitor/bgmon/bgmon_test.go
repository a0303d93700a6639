package bgmon

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/api/pgview"
)

func TestConvert(t *testing.T) {
	const sample = `{"time": "2026-01-01T00:00:10Z",
		"host": {"name": "db1", "kernel": "6.1.0", "cores": 8, "bootTime": 1767225600, "load": [1, 2, 3],
			"memory": {"total": 2048, "committed": 1024}},
		"partitions": [{"type": "data", "path": "/pgdata", "device": "dm-0", "free": 4096, "write": 0}],
		"connections": {"active": 1, "idleInTransaction": 0, "total": 3, "max": 100},
		"postgres": {"version": "15.4", "role": "standby", "startTime": "2026-01-01T00:00:01Z", "wal": 8192},
		"processes": [
			{"pid": 1, "type": "postmaster"},
			{"pid": 2, "type": "client backend", "state": "idle"},
			{"pid": 3, "type": "client backend", "state": "idle"},
			{"pid": 4, "type": "client backend", "state": "active", "osState": "S", "blockedBy": [0, 3], "utime": 5,
				"write": 8192, "privateMemory": 1024, "transactionAgeMs": 12900, "user": "bob", "query": "update t"}]}`
	const document = `{"hostname": "db1", "time": 1767225610000, "sysname": "Linux: 6.1.0", "cpu_cores": 8,
		"postgresql": {"version": "15.4", "role": "replica", "wal": {"replay": 8}, "data_directory": "/pgdata",
			"connections": {"max": 100, "total": 3, "idle_in_transaction": 0, "active": 1}, "start_time": 1767225601},
		"system_stats": {"uptime": 10, "load_average": [1, 2, 3], "memory": {"total": 2, "overcommit": {"committed_as": 1}}},
		"disk_stats": {"data": {"device": {"name": "dm-0", "space": {"left": 4}, "io": {"write": 0}},
			"directory": {"name": "/pgdata"}}},
		"processes": [
			{"pid": 3, "type": "backend", "cpu": {}, "io": {}, "query": "idle"},
			{"pid": 4, "type": "backend", "state": "S", "cpu": {"user": 5}, "io": {"write": 8}, "uss": 1,
				"locked_by": [3], "age": 12, "username": "bob", "query": "update t"}]}`
	var s pgview.Sample
	if err := json.Unmarshal([]byte(sample), &s); err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(Convert(s))
	var got, want any
	if json.Unmarshal(text, &got) != nil || json.Unmarshal([]byte(document), &want) != nil ||
		!reflect.DeepEqual(got, want) {
		t.Errorf("got %s", text)
	}
}
