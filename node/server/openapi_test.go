package server_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// openAPIDoc is the part of the document that is compared with the handlers.
type openAPIDoc struct {
	Paths      map[string]map[string]operation `json:"paths"`
	Components struct {
		Schemas map[string]schema `json:"schemas"`
	} `json:"components"`
}

type operation struct {
	Security  *[]any              `json:"security"`
	Responses map[string]response `json:"responses"`
}

type response struct {
	Ref     string           `json:"$ref"`
	Content map[string]media `json:"content"`
}

type media struct {
	Schema schema `json:"schema"`
}

type schema struct {
	Ref        string            `json:"$ref"`
	Type       string            `json:"type"`
	Required   []string          `json:"required"`
	Properties map[string]schema `json:"properties"`
	Items      *schema           `json:"items"`
	OneOf      []schema          `json:"oneOf"`
}

// parseOpenAPI reads the document once; it is large.
var parseOpenAPI = sync.OnceValues(func() (doc openAPIDoc, err error) {
	err = yaml.Unmarshal(server.OpenAPIDocument, &doc)
	return doc, err
})

func readOpenAPI(t *testing.T) openAPIDoc {
	t.Helper()
	doc, err := parseOpenAPI()
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

func TestOpenAPIHasExactlyTheRoutes(t *testing.T) {
	doc := readOpenAPI(t)
	var served, described []string
	for _, r := range allRoutes() {
		path := r.Path
		served = append(served, r.Method+" "+path)
		o := doc.Paths[path][strings.ToLower(r.Method)]
		if public := o.Security != nil && len(*o.Security) == 0; public != (r.Role == server.Anonymous) {
			t.Errorf("%s %s: anonymous is %v in the route, %v in the document", r.Method, path, !public, public)
		}
		for _, status := range []string{"401", "403", "429", "500", "503"} {
			if _, ok := o.Responses[status]; !ok && r.Role != server.Anonymous {
				t.Errorf("%s %s: status %s is not described", r.Method, path, status)
			}
		}
	}
	for path, operations := range doc.Paths {
		for method := range operations {
			described = append(described, strings.ToUpper(method)+" "+path)
		}
	}
	slices.Sort(served)
	slices.Sort(described)
	if !slices.Equal(served, described) {
		t.Errorf("served:\n%s\ndescribed:\n%s", strings.Join(served, "\n"), strings.Join(described, "\n"))
	}
}

func TestOpenAPIStatuses(t *testing.T) {
	doc := readOpenAPI(t)
	known := []string{"200", "403", "413", "429"}
	for _, status := range server.StatusByCode {
		known = append(known, jsonText(t, status))
	}
	for path, operations := range doc.Paths {
		for method, o := range operations {
			for status := range o.Responses {
				if !slices.Contains(known, status) {
					t.Errorf("%s %s: no handler answers %s", method, path, status)
				}
			}
		}
	}
}

func jsonText(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestOpenAPISchemasAreTheGoTypes(t *testing.T) {
	doc := readOpenAPI(t)
	seen := map[string]bool{}
	for _, v := range []any{
		api.Backups{},
		api.Clusters{},
		api.ClusterDetail{},
		api.ChangeResult{},
		api.ApplyResult{},
		api.Converted{},
		api.PromotionRequest{},
		api.RestoreRequest{},
		api.RestorePlan{},
		api.ImportRequest{},
		api.ImportPlan{},
		api.CutoverRequest{},
		api.CutoverStatus{},
		api.UpgradeRequest{},
		api.UpgradePlan{},
		api.MaintenanceRequest{},
		api.Password{},
		api.Hosts{},
		api.Rooms{},
		api.MoveRequest{},
		api.InstanceMove{},
		api.Servers{},
		api.RecoverRequest{},
		api.Events{},
		api.Logs{},
		api.Setting{},
		api.Settings{},
		api.SettingsResult{},
		api.Secrets{},
		api.SecretDetail{},
		api.SecretsRequest{},
		api.SecretsResult{},
		api.Tokens{},
		api.TokenRequest{},
		api.GitSources{},
		api.GitSource{},
		api.GitSourceRequest{},
		api.GitRunRequest{},
		api.Teams{},
		api.PostgresTeamsRequest{},
		api.PostgresTeamsResult{},
		api.NewToken{},
		api.VirtualIPPools{},
		api.VirtualIPPoolRequest{},
		api.AuditLog{},
		login.LoginMethods{},
		login.DeviceLogin{},
		login.GrantRequest{},
		login.Grant{},
		api.CA{},
		api.CAKey{},
		api.DNS{},
		api.DNSUpdates{},
		api.ReplaceHostRequest{},
		api.JoinRequest{},
		api.JoinResponse{},
		api.Version{},
		api.DaemonHealth{},
		api.Endpoints{},
		api.DSN{},
		rebalance.Plan{},
		api.Statuses{},
		api.Status{},
		pgview.Sample{},
		pgview.Series{},
		pgview.SignalRequest{},
		pgview.SignalResult{},
		model.Error{},
	} {
		compareSchema(t, doc, reflect.TypeOf(v), seen)
	}
	for name := range doc.Components.Schemas {
		if !seen[name] {
			t.Errorf("schema %s is unused", name)
		}
	}
}

// compareSchema recursively compares a struct type with the schema of the same name.
func compareSchema(t *testing.T, doc openAPIDoc, typ reflect.Type, seen map[string]bool) {
	t.Helper()
	if seen[typ.Name()] {
		return
	}
	seen[typ.Name()] = true
	s, ok := doc.Components.Schemas[typ.Name()]
	if !ok {
		t.Errorf("there is no schema %s", typ.Name())
		return
	}
	required := []string{}
	properties := map[string]bool{}
	for _, f := range reflect.VisibleFields(typ) {
		name, option, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" {
			continue // embedded: its fields are visible too
		}
		properties[name] = true
		if option != "omitempty" && (option != "omitzero" || f.Type != reflect.TypeFor[time.Time]()) {
			required = append(required, name)
		}
		compareProperty(t, doc, typ.Name()+"."+name, s.Properties[name], f.Type, seen)
	}
	slices.Sort(required)
	slices.Sort(s.Required)
	if !slices.Equal(required, s.Required) {
		t.Errorf("%s: required are %v, the schema says %v", typ.Name(), required, s.Required)
	}
	for name := range s.Properties {
		if !properties[name] {
			t.Errorf("%s has no field %s", typ.Name(), name)
		}
	}
}

// compareProperty compares one field's type.
func compareProperty(t *testing.T, doc openAPIDoc, name string, s schema, typ reflect.Type, seen map[string]bool) {
	t.Helper()
	want := ""
	switch {
	case typ == reflect.TypeFor[json.RawMessage]():
		return
	case typ == reflect.TypeFor[time.Time](), typ == reflect.TypeFor[model.LSN]():
		want = "string"
	case typ.Kind() == reflect.Pointer:
		if len(s.OneOf) > 0 {
			s = s.OneOf[0]
		}
		compareProperty(t, doc, name, s, typ.Elem(), seen)
		return
	case typ.Kind() == reflect.Struct:
		if s.Ref != "#/components/schemas/"+typ.Name() {
			t.Errorf("%s is a %s, the schema says %q", name, typ.Name(), s.Ref)
		}
		compareSchema(t, doc, typ, seen)
		return
	case typ.Kind() == reflect.Slice && s.Items != nil:
		compareProperty(t, doc, name+"[]", *s.Items, typ.Elem(), seen)
		want = "array"
	case typ.Kind() == reflect.Map:
		want = "object"
	case typ.Kind() == reflect.String:
		want = "string"
	case typ.Kind() == reflect.Bool:
		want = "boolean"
	case typ.Kind() == reflect.Float64:
		want = "number"
	default:
		want = "integer"
	}
	if s.Type != want {
		t.Errorf("%s is %s, the schema says %q", name, want, s.Type)
	}
}

// checkResponse checks a response against the documented operation.
func checkResponse(t *testing.T, doc openAPIDoc, method, pattern string, status int, contentType string, body []byte) {
	t.Helper()
	o := doc.Paths[strings.TrimPrefix(pattern, api.Prefix)][strings.ToLower(method)]
	described, ok := o.Responses[jsonText(t, status)]
	if !ok {
		t.Errorf("%s %s: status %d is not described", method, pattern, status)
		return
	}
	s := schema{Ref: "#/components/schemas/Error"}
	if status == http.StatusOK {
		m, ok := described.Content[contentType]
		if !ok {
			t.Errorf("%s %s: content type %s is not described", method, pattern, contentType)
			return
		}
		s = m.Schema
	}
	if contentType != "application/json" || s.Ref == "" {
		return
	}
	var fields map[string]any
	if err := json.Unmarshal(body, &fields); err != nil {
		t.Errorf("%s %s: %v in %s", method, pattern, err, body)
	}
	for _, name := range doc.Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")].Required {
		if _, ok := fields[name]; !ok {
			t.Errorf("%s %s: response lacks %s: %s", method, pattern, name, body)
		}
	}
}
