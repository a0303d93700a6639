package manifest

// The first four shapes correspond to the reader's methods of the same name.

func text(description string, enum ...string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"string"}, Enum: enum}
}

func scalar(description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"string", "number", "boolean"}}
}

func integer(description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"integer"}}
}

func boolean(description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"boolean"}}
}

func listOf(items *JSONSchema, description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"array"}, Items: items}
}

func mapOf(values *JSONSchema, description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"object"}, Values: values}
}

func record(description string, properties map[string]*JSONSchema) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"object"}, Properties: properties}
}
