package main

import (
	"context"

	manifests "github.com/pgctl/pgctl/manifest"
)

func schemaCommand() *command {
	return &command{
		Name: "schema", Usage: "print the JSON Schema of a cluster manifest, for editors",
		Description: withExamples("Editors with the YAML language server use it for a file that begins with\n"+
			"# yaml-language-server: $schema=pgctl.schema.json",
			"pgctl schema > pgctl.schema.json"),
		Run: func(_ context.Context, s *session, _ []string) error {
			return encode(s.App.Writer, "json", manifests.Schema())
		},
	}
}
