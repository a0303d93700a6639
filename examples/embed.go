// Package examples embeds the example manifest used by `pgctl dev demo`.
package examples

import _ "embed" // for go:embed

// Shop is the manifest of a three-instance cluster with one role and one database.
//
//go:embed shop.yaml
var Shop []byte
