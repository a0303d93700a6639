package harness

import (
	"errors"

	"go.yaml.in/yaml/v3"
)

// PatchYAML applies a merge patch (RFC 7386) to a document. It fails if either is not YAML.
func PatchYAML(document, patch []byte) ([]byte, error) {
	var target, changes any
	if err := errors.Join(yaml.Unmarshal(document, &target), yaml.Unmarshal(patch, &changes)); err != nil {
		return nil, err
	}
	return yaml.Marshal(merge(target, changes))
}

// merge returns patch, with the keys that only target has.
func merge(target, patch any) any {
	into, isMapping := target.(map[string]any)
	changes, hasKeys := patch.(map[string]any)
	if !isMapping || !hasKeys {
		return patch
	}

	for key, value := range changes {
		if value == nil {
			delete(into, key)
		} else {
			into[key] = merge(into[key], value)
		}
	}
	return into
}
