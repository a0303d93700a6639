package model

// Capacity is what a host has for instances.
type Capacity struct {
	CPU    int64                `json:"cpu"`             // millicores
	Memory int64                `json:"memory"`          // bytes
	Pools  map[string]PoolSpace `json:"pools,omitempty"` // by pool name; "" is the data directory
}

// PoolSpace is the size of a storage pool in bytes.
type PoolSpace struct {
	Total int64 `json:"total"`
	// Free is approximate: to spare the store, a host reports it again only once it has changed by a tenth.
	Free     int64 `json:"free"`
	Enforced bool  `json:"enforced,omitempty"` // volumes are allocated in full, so the pool cannot be overcommitted
	Reflink  bool  `json:"reflink,omitempty"`  // its file system can share blocks between files
}
