package tidy

import (
	"go/ast"
	"slices"
	"strings"
)

// wallClock are the files that may ask what day it is, and what for. Somebody may put that clock forward or back at any
// moment, so nothing else that is decided or done about instances depends on it.
var wallClock = map[string]string{
	"node/assign.go": "the data of a deleted cluster is kept until a date",
	"node/learn.go":  "patience with a host is forgotten by the day",
	"node/order.go":  "schedules are dates",
}

func noWallClock(t *tree) {
	for _, s := range t.source(false) {
		about := s.dir() == "node" || under(s.dir(), "provision") && s.dir() != "provision/host" || strings.HasPrefix(s.path, "cmd/pgctl/instance")
		if !about { // provision/host compares hosts' clocks with that of who makes them
			continue
		}
		ast.Inspect(s.syntax, func(n ast.Node) bool {
			selected, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			name, _ := selected.X.(*ast.Ident)
			ofTime := name != nil && name.Name == "time" && slices.Contains([]string{"Now", "Since", "Until"}, selected.Sel.Name)
			if ofTime || selected.Sel.Name == "Wall" && wallClock[s.path] == "" {
				t.report(n.Pos(), "%s is a clock that people set: take the node's Clock", selected.Sel.Name)
			}
			return true
		})
	}
}

var wallClockPlants = []plant{
	{file: "node/a.go", text: "package node\nimport \"time\"\nvar _ = time.Now()", found: 1, says: "people set"},
	{file: "node/beat.go", text: "package node\nfunc f(n *Node) { n.Wall() }", found: 1, says: "people set"},
	{file: "node/order.go", text: "package node\nfunc f(n *Node) { n.Wall() }", found: 0},
	{file: "provision/postgres/control/a.go", text: "package control\nimport \"time\"\nvar _ = time.Since(x)", found: 1, says: "people set"},
	{file: "cmd/pgctl/instance_a.go", text: "package main\nimport \"time\"\nvar _ = time.Until(x)", found: 1, says: "people set"},
	{file: "cmd/pgctl/orders.go", text: "package main\nimport \"time\"\nvar _ = time.Now()", found: 0},
}
