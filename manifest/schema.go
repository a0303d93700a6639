package manifest

import (
	"encoding/json"
	"slices"
)

// JSONSchema describes a value in a manifest. It marshals as JSON Schema, draft 7, which editors support best.
//
// It covers structure and types. Whatever Parse accepts is valid, but Parse also checks values and their combinations.
type JSONSchema struct {
	Description string
	Type        []string               // JSON types, without null; empty allows any value
	Enum        []string               // allowed strings; empty allows all
	Properties  map[string]*JSONSchema // fields of an object that has no others
	Required    []string               // sorted keys of Properties
	Values      *JSONSchema            // values of an object whose keys the user chooses
	Items       *JSONSchema            // entries of an array

	Ignored bool // setting the field draws a warning
	Refused bool // setting the field to anything but false or an empty value is an error
}

// Schema returns the schema of a document of kind postgresql. The caller must not modify it.
func Schema() *JSONSchema {
	root := record("A PostgreSQL cluster of pgctl", map[string]*JSONSchema{})
	byPath := map[string]*JSONSchema{"": root}
	for _, f := range fields {
		s := f.shape
		switch f.treatment {
		case object:
			s = record("", map[string]*JSONSchema{})
		case ignored:
			s = &JSONSchema{Description: "Has no effect: " + f.note, Ignored: true}
		case refused:
			s = &JSONSchema{Description: "Not supported: " + f.note, Refused: true}
		}

		parent, name := splitPath(f.path)
		byPath[parent].Properties[name] = s
		byPath[f.path] = s
	}

	for _, path := range append([]string{"apiVersion", "kind"}, requiredPaths...) {
		for path != "" {
			parent, name := splitPath(path)
			required := append(byPath[parent].Required, name)
			slices.Sort(required)
			byPath[parent].Required = slices.Compact(required)
			path = parent
		}
	}
	return root
}

// MarshalJSON returns s as a complete schema document. It never fails.
func (s *JSONSchema) MarshalJSON() ([]byte, error) {
	document := s.keywords(false)
	document["$schema"] = "http://json-schema.org/draft-07/schema#"
	return json.Marshal(document)
}

// keywords returns the JSON Schema keywords of s. An optional value may be null, which means absent.
func (s *JSONSchema) keywords(optional bool) map[string]any {
	out := map[string]any{}
	if s.Description != "" {
		out["description"] = s.Description
	}

	types := s.Type
	var enum []any
	for _, value := range s.Enum {
		enum = append(enum, value)
	}
	if optional {
		types = append(slices.Clone(types), "null")
		enum = append(enum, nil)
	}

	if len(s.Type) > 0 {
		out["type"] = types
	}
	if len(s.Enum) > 0 {
		out["enum"] = enum
	}
	if s.Refused {
		out["enum"] = []any{nil, false, "", []any{}, map[string]any{}}
	}

	if s.Properties != nil {
		properties := map[string]any{}
		for name, p := range s.Properties {
			properties[name] = p.keywords(!slices.Contains(s.Required, name))
		}
		out["properties"] = properties
		out["additionalProperties"] = false
	}
	if len(s.Required) > 0 {
		out["required"] = s.Required
	}
	if s.Values != nil {
		out["additionalProperties"] = s.Values.keywords(true)
	}
	if s.Items != nil {
		out["items"] = s.Items.keywords(false)
	}
	return out
}
