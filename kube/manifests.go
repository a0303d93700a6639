package kube

import (
	"bytes"
	_ "embed" // for manifestsTemplate
	"encoding/json"
	"io"
	"strings"
	"text/template"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/manifest"
)

//go:embed manifests.yaml.tmpl
var manifestsTemplate string

// Deployment describes how the adapter runs in Kubernetes.
type Deployment struct {
	Config
	Image     string
	Addresses []string // of the daemons, as pods reach them
	CA        string   // the installation's CA certificate, in PEM format
	CRD       bool     // include a CRD, for a Kubernetes cluster without the operator
}

// WriteManifests writes the YAML documents that install the adapter, except for the Secret with its tokens. It fails
// like [Config.Check] before it writes anything, or with the error of w.
func (d Deployment) WriteManifests(w io.Writer) error {
	if err := d.Check(); err != nil {
		return err
	}

	args := []string{
		"--address=" + strings.Join(d.Addresses, ","), "--kubernetes-name=" + d.Name, "--own-namespace=" + d.Namespace,
	}
	for _, namespace := range d.namespaces() {
		args = append(args, "--namespace="+namespace+"="+d.Teams[namespace])
	}
	for _, block := range d.SourceRanges {
		args = append(args, "--source-range="+block)
	}

	quote := func(s string) (string, error) {
		text, err := json.Marshal(s)
		return string(text), err
	}
	t, err := template.New("").Funcs(template.FuncMap{"json": quote}).Parse(manifestsTemplate)
	if err != nil {
		return err
	}

	if d.CRD {
		text, err := yaml.Marshal(crd())
		if err != nil {
			return err
		}
		if _, err := w.Write(append(text, "---\n"...)); err != nil {
			return err
		}
	}
	return t.Execute(w, map[string]any{
		"App": adapterName, "Namespace": d.Namespace, "Teams": d.Teams, "Image": d.Image, "CA": d.CA, "Args": args,
	})
}

// List is the form in which kubectl reads several objects as one JSON document.
type List struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Items      []json.RawMessage `json:"items"`
}

// List returns the objects of [Deployment.WriteManifests]. It fails like [Config.Check].
func (d Deployment) List() (List, error) {
	var text bytes.Buffer
	if err := d.WriteManifests(&text); err != nil {
		return List{}, err
	}

	list := List{APIVersion: "v1", Kind: "List"}
	for document := range bytes.SplitSeq(text.Bytes(), []byte("\n---\n")) {
		object, err := yaml.YAMLToJSON(document)
		if err != nil {
			return List{}, err
		}
		list.Items = append(list.Items, object)
	}
	return list, nil
}

// crd returns a CustomResourceDefinition with the operator's names and pgctl's fields.
func crd() map[string]any {
	type m = map[string]any
	r := postgresqls.resource
	str := m{"type": "string"}
	column := func(name, columnType, path string) m { return m{"name": name, "type": columnType, "jsonPath": path} }

	return m{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
		"metadata": m{"name": r.GroupResource().String()},
		"spec": m{
			"group": r.Group, "scope": "Namespaced",
			"names": m{
				"kind": postgresqls.name, "listKind": postgresqls.name + "List", "singular": postgresqls.name,
				"plural": r.Resource, "shortNames": []string{"pg"},
			},
			"versions": []m{{
				"name": r.Version, "served": true, "storage": true, "subresources": m{"status": m{}},
				"additionalPrinterColumns": []m{
					column("Version", "string", ".spec.postgresql.version"),
					column("Instances", "integer", ".spec.numberOfInstances"),
					column("Status", "string", ".status.PostgresClusterStatus"),
					column("Age", "date", ".metadata.creationTimestamp"),
					column("Message", "string", ".status.message"),
				},
				"schema": m{"openAPIV3Schema": m{
					"type": "object", "required": []string{"spec"},
					"properties": m{
						"spec":   structural(manifest.Schema().Properties["spec"]),
						"status": m{"type": "object", "properties": m{"PostgresClusterStatus": str, "message": str}},
					},
				}},
			}},
		},
	}
}

// structural converts a schema to the subset of OpenAPI that CRDs allow. That has no unions, so a value of several
// types is left to the adapter to check.
func structural(s *manifest.JSONSchema) map[string]any {
	out := map[string]any{}
	if s.Description != "" {
		out["description"] = s.Description
	}
	if len(s.Type) != 1 {
		out["x-kubernetes-preserve-unknown-fields"] = true
		return out
	}

	out["type"] = s.Type[0]
	if len(s.Enum) > 0 {
		out["enum"] = s.Enum
	}
	if len(s.Required) > 0 {
		out["required"] = s.Required
	}

	if s.Items != nil {
		out["items"] = structural(s.Items)
	}
	if s.Values != nil {
		values := structural(s.Values)
		values["nullable"] = true // or else the API server silently drops an entry such as "shop_owner:"
		out["additionalProperties"] = values
	}
	if s.Properties != nil {
		properties := map[string]any{}
		for name, p := range s.Properties {
			properties[name] = structural(p)
		}
		out["properties"] = properties
	}
	return out
}
