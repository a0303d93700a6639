package harness

import (
	"encoding/json"
	"errors"
	"reflect"

	"github.com/pgctl/pgctl/api/output"
)

// DecodeOutput is the inverse of output.New: it decodes a document into the value that target points to. It fails
// unless text is exactly one JSON object, and if a list is expected but missing.
func DecodeOutput(text []byte, target any) error {
	var d output.Document
	if err := json.Unmarshal(text, &d); err != nil {
		return err
	}

	t := reflect.TypeOf(target).Elem()
	name := output.ItemsField(t)
	items, isList := d["items"]
	switch {
	case t.Kind() != reflect.Slice && name == "":
		return json.Unmarshal(text, target)
	case !isList:
		return errors.New("the document has no items")
	case name == "":
		return json.Unmarshal(items, target)
	}

	d[name] = items
	renamed, err := json.Marshal(d)
	if err != nil {
		return err
	}
	return json.Unmarshal(renamed, target)
}
