package main

import (
	"context"
	"encoding/json"

	"github.com/pgctl/pgctl/api/output"
	manifests "github.com/pgctl/pgctl/manifest"
)

func schemaCommand() *command {
	return &command{
		Name: "schema", Usage: "print the JSON Schema of a cluster manifest, for editors",
		Description: withExamples("Editors with the YAML language server use it for a file that begins with\n"+
			"# yaml-language-server: $schema=pgctl.schema.json",
			"pgctl manifest schema > pgctl.schema.json"),
		Prints: []any{output.Document{}},
		Run: func(_ context.Context, s *session, _ []string) error {
			text, err := json.Marshal(manifests.Schema())
			if err != nil {
				return err
			}
			return s.printObject(text)
		},
	}
}
