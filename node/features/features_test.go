package features_test

import (
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/node/features"
)

// An empty field is one that feature.Join forgets or that nothing needs, or a hook that the core would call in vain.
func TestEveryExtensionPointIsUsed(t *testing.T) {
	all := features.Declared()
	for _, part := range []any{all, all.Planner, all.Hooks, all.Hooks.Instance} {
		v := reflect.ValueOf(part)
		for i := range v.NumField() {
			if v.Field(i).IsZero() {
				t.Errorf("%T.%s is empty", part, v.Type().Field(i).Name)
			}
		}
	}
}
