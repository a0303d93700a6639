package api

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestAffected(t *testing.T) {
	deleted := DataChange{Kind: DeleteRows, Database: "app", Object: "public.orders"}
	updated := DataChange{Kind: UpdateRows, Database: "app", Object: "public.orders"}
	other := DataChange{Kind: DropTable, Database: "app", Object: "public.items"}

	for name, test := range map[string]struct {
		changes []DataChange
		table   string
	}{
		"one table":        {[]DataChange{deleted}, "public.orders"},
		"one table twice":  {[]DataChange{deleted, updated}, "public.orders"},
		"two tables":       {[]DataChange{deleted, other}, ""},
		"an unnamed table": {[]DataChange{deleted, {Kind: DeleteRows, Database: "app", Unnamed: "file 16402"}}, ""},
		"a schema":         {[]DataChange{{Kind: DropSchema, Database: "app", Object: "public"}}, ""},
		"a database":       {[]DataChange{{Kind: DropDatabase, Database: "app"}}, ""},
	} {
		got, err := DataChanges{Changes: test.changes}.Affected("shop", "1@0/28")
		if err != nil || got != (DataObject{Database: "app", Table: test.table}) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

func TestAffectedIsNeverTheCluster(t *testing.T) {
	for want, list := range map[model.Code]DataChanges{
		model.CodeNotFound:    {},
		model.CodeUnavailable: {Problems: []string{"a segment is missing"}},
		model.CodeRefused:     {Changes: []DataChange{{Kind: Truncate, Object: "public.orders"}}},
	} {
		if _, err := list.Affected("shop", "1@0/28"); model.CodeOf(err) != want {
			t.Errorf("%+v: got %v, want %s", list, err, want)
		}
	}
}
