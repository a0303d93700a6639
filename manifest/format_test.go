package manifest

import (
	"testing"

	"github.com/pgctl/pgctl/internal/formattest"
)

// TestGood has the sample manifests, and what they mean.
func TestStableFormat(t *testing.T) {
	var facts []string
	var add func(path string, s *JSONSchema)
	add = func(path string, s *JSONSchema) {
		if s == nil || s.Refused {
			return
		}
		facts = append(facts, path)
		if len(s.Type) > 0 {
			facts = append(facts, path+" "+s.Type[0])
		}
		for _, value := range s.Enum {
			facts = append(facts, path+" = "+value)
		}
		for name, child := range s.Properties {
			add(path+"."+name, child)
		}
		add(path+".*", s.Values)
	}
	add("$", Schema())
	formattest.Each(t, func(r formattest.Release) { r.Keeps("fields.txt", facts) })
}
