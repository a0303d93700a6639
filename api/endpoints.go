package api

import "github.com/pgctl/pgctl/model"

// Endpoints is the response to GET /v1/clusters/{name}/endpoints.
type Endpoints struct {
	Cluster   string      `json:"cluster"`
	Epoch     model.Epoch `json:"epoch"`
	Phase     model.Phase `json:"phase" enum:""` // empty if deleted or not yet placed
	Primary   *Endpoint   `json:"primary"`       // nil while no instance accepts writes
	Standbys  []Endpoint  `json:"standbys"`
	ReadWrite ConnStrings `json:"readWrite"`
	ReadOnly  ConnStrings `json:"readOnly"`

	// PrimaryDNSName resolves to the primary, and ReplicaDNSName to the standbys or, if none is available, to the
	// primary. They have no trailing dot. Both are empty unless the installation has a DNS zone or update server
	// configured, because applications cannot be expected to resolve them otherwise.
	PrimaryDNSName string `json:"primaryDNSName,omitempty"`
	ReplicaDNSName string `json:"replicaDNSName,omitempty"`

	Services
	Meta // must be last: the server appends ageMs to a cached encoding
}

// Endpoint is the address of an instance.
type Endpoint struct {
	Instance   string `json:"instance"`
	Host       string `json:"host"`
	DataCenter string `json:"dataCenter,omitempty"`
	Address    string `json:"address"`
	Port       int    `json:"port"`
	LagBytes   *int64 `json:"lagBytes,omitempty"` // standbys only; nil if unknown
}

// ConnStrings are multi-host connection strings without a password. The driver selects the instance, so they
// remain valid after a failover.
type ConnStrings struct {
	URI      string `json:"uri"`      // libpq and pgx
	Keywords string `json:"keywords"` // libpq and pgx
	JDBC     string `json:"jdbc"`
}
