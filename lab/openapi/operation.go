package main

import (
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/node/server"
)

var wildcard = regexp.MustCompile(`\{(\w+)\}`)

// operation describes a route.
func operation(s *schemas, r server.Route) *yaml.Node {
	d := r.Doc
	security := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	if r.Role != server.Anonymous {
		role := []string{string(r.Role)}
		security.Content = []*yaml.Node{line("certificate", role), line("token", role)}
	}
	description := d.Description
	if r.AuditReads {
		description = strings.TrimSpace(description + " The request is recorded in the audit log.")
	}

	o := block("operationId", d.ID, "summary", d.Summary, "description", description, "security", security,
		"parameters", parameters(r))
	if d.Request != nil {
		add(o, "requestBody", block("required", needsBody(d.Request), "content", content(s, d.Request)))
	}
	return add(o, "responses", responses(s, r))
}

// needsBody reports whether a request must have a body. server.ReadJSON takes an empty one for an empty object.
func needsBody(request any) bool {
	t := reflect.TypeOf(request)
	return t.Kind() != reflect.Struct || slices.ContainsFunc(fieldsOf(t), func(f field) bool { return f.required })
}

// content describes the Request or Response of a server.Doc.
func content(s *schemas, body any) *yaml.Node {
	media, ok := body.(server.Media)
	if !ok {
		media = server.Media{"application/json": body}
	}

	types := block()
	for _, name := range slices.Sorted(maps.Keys(media)) {
		text, isText := media[name].(string)
		switch {
		case !isText:
			add(types, name, line("schema", s.ofValue(media[name])))
		case name == "application/octet-stream": // not a JSON string
			add(types, name, line("schema", line("description", text)))
		default:
			add(types, name, line("schema", line("type", "string", "description", text)))
		}
	}
	return types
}

// parameters describes the wildcards of the path, followed by the query parameters.
func parameters(r server.Route) (all []*yaml.Node) {
	type parameter struct{ name, example, description string }
	var query []parameter
	for _, text := range r.Doc.Params {
		head, description, _ := strings.Cut(text, ": ")
		name, example, _ := strings.Cut(head, "=")
		query = append(query, parameter{name, example, description})
	}

	describe := func(p parameter, in string) {
		rest, required := strings.CutPrefix(p.description, "required")
		all = append(all, line("name", p.name, "in", in, "required", required || in == "path",
			"description", strings.TrimLeft(rest, "; "), "schema", schemaLike(p.example)))
	}
	for _, match := range wildcard.FindAllStringSubmatch(r.Path, -1) {
		p := parameter{name: match[1]}
		if i := slices.IndexFunc(query, func(q parameter) bool { return q.name == p.name }); i >= 0 {
			p = query[i]
			query = slices.Delete(query, i, i+1)
		}
		describe(p, "path")
	}

	for _, p := range query {
		describe(p, "query")
	}
	if r.Doc.Blocking {
		all = append(all, ref("parameters/index"), ref("parameters/wait"), ref("parameters/consistent"))
	}
	return all
}

// schemaLike returns the schema of a parameter with the given example; see server.Doc.
func schemaLike(example string) *yaml.Node {
	_, notNumber := strconv.Atoi(example)
	switch {
	case example == "":
		return line("type", "string")
	case example == "true":
		return line("type", "boolean")
	case notNumber == nil:
		return line("type", "integer")
	case strings.Contains(example, "|"):
		return line("type", "string", "enum", strings.Split(example, "|"))
	}
	return line("type", "string", "examples", []string{example})
}

// responses describes success and the errors that follow from the kind of route. The default covers the others.
func responses(s *schemas, r server.Route) *yaml.Node {
	d := r.Doc
	ok := block("description", "OK")
	if r.Path != "/metrics" { // Prometheus's library writes this response
		add(ok, "headers", line("Pgctl-Index", ref("headers/Pgctl-Index"), "Pgctl-Age-Ms", ref("headers/Pgctl-Age-Ms")))
	}
	all := block("200", add(ok, "content", content(s, d.Response)))

	authenticated := r.Role != server.Anonymous
	changes := r.Method != "GET" && !r.ReadOnly
	for _, e := range []struct {
		status, name string
		possible     bool
	}{
		{"400", "Invalid", d.Request != nil || len(d.Params) > 0 || d.Blocking},
		{"401", "Unauthorized", authenticated},
		{"403", "Forbidden", authenticated},
		{"404", "NotFound", wildcard.MatchString(r.Path)},
		{"409", "Conflict", authenticated && changes},
		{"413", "TooLarge", authenticated && d.Request != nil},
		{"422", "Refused", changes},
		{"429", "TooMany", authenticated},
		{"503", "Unavailable", authenticated || changes || d.Blocking},
		{"default", "Error", true},
	} {
		if e.possible {
			add(all, e.status, ref("responses/"+e.name))
		}
	}
	return all
}
