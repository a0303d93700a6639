package model

import (
	"regexp"
	"time"
)

// PoolPattern is what names of pools of disks are like, as those of Kubernetes' storage classes.
var PoolPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// Host is a server that runs a pgctl daemon.
type Host struct {
	Name                string            `json:"name"`
	DataCenter          string            `json:"dataCenter"`
	Labels              map[string]string `json:"labels,omitempty"`
	Address             string            `json:"address"`               // where its Postgres instances listen, an IP
	API                 string            `json:"api"`                   // host:port of the REST API
	Heartbeat           string            `json:"heartbeat"`             // host:port (UDP) where servers take heartbeats
	Raft                string            `json:"raft,omitempty"`        // host:port of the Raft transport; servers only
	Server              bool              `json:"server"`                // holds a vote in the Raft group
	MayServe            string            `json:"mayServe,omitempty"`    // whether it may: auto (or empty), always or never
	Incarnation         string            `json:"incarnation,omitempty"` // of its part of the replicated state; servers only
	Version             string            `json:"version"`               // of pgctl
	Level               int               `json:"level,omitempty"`       // what that version knows of the replicated state
	Pools               []string          `json:"pools,omitempty"`       // of disks beside the usual folder, by name
	Postgres            []PostgresVersion `json:"postgres,omitempty"`
	Drained             bool              `json:"drained,omitempty"`          // by an order: it is to carry no instances, and no vote
	DetectionTimeout    time.Duration     `json:"detectionTimeout,omitempty"` // silence that means failure, as learned; 0: the least
	DetectionAdjustedAt time.Time         `json:"detectionAdjustedAt"`        // when
	Keyring             uint64            `json:"keyring,omitempty"`          // step of the rotation of gossip keys that it has taken
	Revision            uint64            `json:"revision"`
}

// PostgresVersion is a PostgreSQL installation that a host has.
type PostgresVersion struct {
	Major   int    `json:"major"`
	Version string `json:"version"` // as the server prints it, "15.18"
	Bin     string `json:"bin"`     // the folder with postgres, initdb …
}
