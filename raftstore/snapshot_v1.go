package raftstore

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// snapshotFormatV1 has the layout of snapshotFormat, but different JSON keys. It can still be restored, which is the
// way to migrate a store directory in an old format.
const snapshotFormatV1 = "pgctl-state 1\n"

// unmarshalV1 wraps unmarshal to translate rows of format 1. Keys are renamed only at known paths, so user-defined
// map keys, such as labels, are not affected. Events keep their original kinds and messages.
func unmarshalV1(unmarshal unmarshalFunc) unmarshalFunc {
	return func(data []byte, into any) error {
		var row map[string]any
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.UseNumber() // float64 would round 64-bit integers
		if err := decoder.Decode(&row); err != nil {
			return err
		}
		switch into.(type) {
		case *model.Host:
			renameKeys(row, renames{"detect": "detectionTimeout", "learned": "detectionAdjustedAt"})
		case *model.Instance:
			renameKeys(row, renames{"life": "incarnation", "wanted": "desired", "due": "pendingRestart"})
		case *model.Leadership:
			translateLeadershipV1(row)
		}
		data, err := json.Marshal(row)
		if err != nil {
			return err
		}
		return unmarshal(data, into)
	}
}

func translateLeadershipV1(row map[string]any) {
	renameKeys(row, renames{"leader": "primary", "planned": "switchover", "noticed": "detectionTime"})
	for _, rule := range []string{"rule", "nextRule", "joint"} {
		renameKeys(row[rule], renames{"leader": "primary"})
	}
	renameKeys(row["switchover"], renames{"within": "timeout"})
	renameKeys(row["catchUp"], renames{"life": "incarnation", "over": "abandoned"})
	renameKeys(row["scheduled"], renames{"do": "task"})
	history, _ := row["history"].([]any)
	for _, element := range history {
		record, _ := element.(map[string]any)
		renameKeys(record, renames{"leader": "primary", "why": "reason", "took": "durations"})
		renameKeys(record["durations"], renames{
			"noticed": "detection", "recruited": "election", "promoted": "promotion", "opened": "opening",
		})
		if record["state"] == "given" {
			record["state"] = model.TimelineAllocated
		}
		// The failover protocol matches on this prefix.
		reason, _ := record["reason"].(string)
		if rest, ok := strings.CutPrefix(reason, "an operator accepted a loss"); ok {
			record["reason"] = model.ReasonDataLossAccepted + rest
		}
	}
}

// renames maps old JSON keys to new ones.
type renames map[string]string

// renameKeys renames the top-level keys of v, if it is a JSON object.
func renameKeys(v any, keys renames) {
	object, _ := v.(map[string]any)
	for from, to := range keys {
		if field, ok := object[from]; ok {
			object[to] = field
			delete(object, from)
		}
	}
}
