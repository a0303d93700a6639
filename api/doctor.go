package api

// Checkup is the response to GET /v1/doctor: what the installation has and lacks for production.
type Checkup struct {
	Meta
	Ready  bool    `json:"ready"` // every check has passed
	Checks []Check `json:"checks" output:"items"`
	// Exempt lists the clusters that were left out: stopped ones, copies that expire, and those with the annotation
	// pgctl/production: "false".
	Exempt    []string `json:"exempt,omitempty"`
	Unchecked []string `json:"unchecked"` // what production also needs, but pgctl cannot see
}

// Check is one finding of a checkup. A name occurs once if it has passed, and otherwise once for each problem.
type Check struct {
	Name     string   `json:"name"` // stable, such as snapshots or cluster-backups
	Passed   bool     `json:"passed"`
	Message  string   `json:"message"`            // what was found
	Clusters []string `json:"clusters,omitempty"` // that have the problem
	Fix      string   `json:"fix,omitempty"`      // empty if it has passed
}
