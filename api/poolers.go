package api

import "github.com/pgctl/pgctl/model"

// Poolers is the response to GET /v1/clusters/{name}/poolers.
type Poolers struct {
	Cluster string      `json:"cluster"`
	Poolers []PoolerUse `json:"poolers"` // by host
}

// PoolerUse is one PgBouncer process at its last check, which is made every second.
type PoolerUse struct {
	Cluster    string        `json:"cluster"`
	Host       string        `json:"host"`
	Service    model.Service `json:"service"`
	Answers    bool          `json:"answers"`          // otherwise nothing more is known
	Paused     bool          `json:"paused,omitempty"` // for a switchover or restart; its clients are meant to wait
	MaxClients int           `json:"maxClients"`
	// Pools has at most 200 entries: first those whose clients wait longest, then those with the most clients.
	Pools []PoolUse `json:"pools,omitempty"`
}

// PoolUse has the connections of one role to one database.
type PoolUse struct {
	Database      string `json:"database"`
	Role          string `json:"role"`
	Clients       int    `json:"clients"`
	Waiting       int    `json:"waiting"` // those of the clients that wait for a connection to PostgreSQL
	LongestWaitMs int64  `json:"longestWaitMs"`
	Busy          int    `json:"busy"` // connections to PostgreSQL that serve a client
	Idle          int    `json:"idle"` // and those that are ready for one
	Size          int    `json:"size"` // the limit of those connections; the pools of a database also have one together
}
