package ui

import (
	"net/http"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// routes returns the route that converts manifests to JSON, which spares the console a YAML parser.
func routes() []server.Route {
	return []server.Route{
		{Method: "POST", Path: "/convert", Role: model.Viewer, Handler: convert, ReadOnly: true, Doc: server.Doc{
			ID: "convert", Summary: "Normalize the manifest of one cluster and return it as JSON; nothing is stored",
			Request:  server.Media{"application/yaml": "a manifest", "application/json": map[string]any{}},
			Response: api.Converted{}, Params: []string{"cloneAs: return the manifest of a clone with this name instead"},
		}},
	}
}

func convert(w http.ResponseWriter, r *http.Request) error {
	release, err := server.AdmitPlan(r)
	if err != nil {
		return err
	}
	defer release()

	body, err := server.ReadBody(r)
	if err != nil {
		return err
	}
	documents, err := manifest.Parse("manifest", body, manifest.Options{})
	if err != nil {
		return err
	}
	if len(documents) != 1 {
		return model.Errorf(model.CodeInvalid, "the manifest must contain exactly one cluster")
	}

	cluster := &documents[0].Cluster
	if name := r.URL.Query().Get("cloneAs"); name != "" {
		cluster = manifest.Shrink(manifest.CloneOf(*cluster, name, model.Clone{}))
	}
	text, err := manifest.Encode(cluster)
	if err != nil {
		return err
	}

	var out api.Converted
	out.Document, err = yaml.YAMLToJSON(text)
	if err != nil {
		return err
	}
	for _, warning := range documents[0].Warnings {
		out.Warnings = append(out.Warnings, warning.String())
	}
	return server.WriteJSON(w, api.Meta{}, out)
}
