package manifest

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// plantedSecrets has a value for each name of a field that can hold a secret.
var plantedSecrets = map[string]any{
	"Parameters": map[string]string{"ext.api_key": "canary"},
	"HBA":        []string{"host all all all ldap ldapbindpasswd=canary"},
	"Mask":       "update users set name = 'canary'",

	"ArchiveCommand": "pgbackrest --repo1-cipher-pass=canary archive-push %p",
}

// plantSecrets sets all such fields below v, so that the test also covers those that are added later.
func plantSecrets(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		plantSecrets(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		plantSecrets(v.Index(0))
	case reflect.Struct:
		for field, value := range v.Fields() {
			secret := plantedSecrets[field.Name]
			if reflect.TypeOf(secret) == field.Type {
				value.Set(reflect.ValueOf(secret))
			} else if field.IsExported() {
				plantSecrets(value)
			}
		}
	}
}

func TestRedactCoversSpecAndStatus(t *testing.T) {
	encode := func(c *model.Cluster) string {
		text, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var cluster model.Cluster
	plantSecrets(reflect.ValueOf(&cluster).Elem())
	original := encode(&cluster)
	if !strings.Contains(original, "canary") {
		t.Fatal("no secret was planted")
	}

	if before, _, shown := strings.Cut(encode(Redact(&cluster)), "canary"); shown {
		t.Errorf("a secret is shown after %s", before)
	}
	if encode(&cluster) != original {
		t.Error("Redact has changed its argument")
	}
}
