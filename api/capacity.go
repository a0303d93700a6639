package api

import "github.com/pgctl/pgctl/model"

// Rooms is the response to GET /v1/capacity.
type Rooms struct {
	Meta
	Hosts []HostRoom `json:"hosts"` // sorted by name; without the hosts that do not report their capacity
}

// HostRoom is what a host has, and how much of it instances have reserved.
type HostRoom struct {
	Name   string     `json:"name"`
	CPU    Allotment  `json:"cpu"`    // millicores
	Memory Allotment  `json:"memory"` // bytes
	Pools  []PoolRoom `json:"pools"`  // sorted by name

	// Disks has the real use of its file systems, fullest first. A team sees only those of the pools.
	Disks []model.DiskUsage `json:"disks,omitempty"`
}

// InstanceDisk is a disk that holds data, WAL or a tablespace of an instance. Other clusters on it are not named.
type InstanceDisk struct {
	Instance string          `json:"instance"`
	Host     string          `json:"host"`
	Usage    model.DiskUsage `json:"usage"`
}

// Allotment is the use of one resource of a host.
type Allotment struct {
	Total    int64 `json:"total"`
	Reserved int64 `json:"reserved"`
	// Left is what can still be reserved with the overcommit factor. It is negative on an overcommitted host, and nil
	// if the check is turned off.
	Left *int64 `json:"left,omitempty"`
}

// PoolRoom is the use of a storage pool, in bytes.
type PoolRoom struct {
	Name string `json:"name"` // "" is the data directory
	Allotment
	Free     int64 `json:"free"`               // not occupied by data, to within a tenth
	Enforced bool  `json:"enforced,omitempty"` // volumes are allocated in full
}

// MoveRequest is the body of POST /v1/clusters/{name}/move.
type MoveRequest struct {
	Instance string `json:"instance"`
	To       string `json:"to"` // host
	DryRun   bool   `json:"dryRun,omitempty"`
}

// InstanceMove is the response to POST /v1/clusters/{name}/move.
type InstanceMove struct {
	Meta
	// Changed is false if the move is under way, or if there is nothing to move.
	Changed bool `json:"changed"`

	Instance    string   `json:"instance"`
	From        string   `json:"from"`
	To          string   `json:"to"`
	Replacement string   `json:"replacement"`       // name of the new instance
	Primary     bool     `json:"primary,omitempty"` // the move includes a switchover, by default to Replacement
	Warnings    []string `json:"warnings,omitempty"`

	// ToStandby is true if the switchover goes to the best standby, since lists of hosts lack Replacement.
	ToStandby bool `json:"toStandby,omitempty"`

	Wait *model.Wait `json:"wait,omitempty"` // set if the switchover waits for the maintenance window

	Operation model.OperationID `json:"operation,omitempty"` // 0 in the dry run of a new move
}
