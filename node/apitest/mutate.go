package apitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// AllFeatures holds the lines of a manifest's spec that turn on as much as works together in one small cluster.
var AllFeatures = []string{
	"enableConnectionPooler: true", "connectionPooler: {numberOfInstances: 1, maxDBConnections: 10}",
	"allowedSourceRanges: [127.0.0.0/8]", `maintenanceWindows: ["Sat:01:00-02:00"]`,
	"resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {cpu: 1, memory: 1Gi}}",
	"preparedDatabases: {extra: {defaultUsers: true, extensions: {hstore: public}, schemas: {data: {}}}}",
	"patroni: {pg_hba: [hostssl all all all scram-sha-256], slots: {kept: {type: physical}}}",
}

// Mutations returns copies of a JSON document, in each of which one value or key has been replaced by an odd one. The
// keys of the result say which.
func Mutations(document []byte) map[string][]byte {
	var root any
	_ = json.Unmarshal(document, &root) // otherwise there are none

	all := map[string][]byte{}
	var walk func(path string, value any, set func(any))
	walk = func(path string, value any, set func(any)) {
		odd := []any{nil}
		switch v := value.(type) {
		case bool:
			odd = []any{!v}
		case float64:
			odd = []any{-1, 0, 1 << 31, 1 << 62}
		case string:
			odd = []any{"", "-1", "../a", "a'\"\n#", "pgctl", strings.Repeat("a", 300)}
		case []any:
			odd = append(odd, slices.Concat(v, v))
			for i, item := range v {
				walk(fmt.Sprint(path, ".", i), item, func(next any) { v[i] = next })
			}
		case map[string]any:
			for _, key := range slices.Sorted(maps.Keys(v)) {
				walk(path+"."+key, v[key], func(next any) { v[key] = next })
				odd = append(odd, map[string]any{"": v[key]}, map[string]any{"a b\n": v[key]}, map[string]any{"pgctl": v[key]})
			}
		}

		for n, next := range odd {
			set(next)
			all[fmt.Sprintf("%s #%d", path, n)], _ = json.Marshal(root) // it came from JSON
		}
		set(value)
	}

	walk("", root, func(next any) { root = next })
	return all
}
