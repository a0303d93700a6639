package api

// Newcomer is the body of POST /v1/hosts: a machine that is to become a host.
type Newcomer struct {
	Name    string `json:"name"`
	Address string `json:"address"` // the IP where applications and other hosts reach it
	Key     string `json:"key"`     // its public key, PEM
}

// Admission is the answer: what a host needs to find the others, and to be believed by them.
type Admission struct {
	Meta
	Certificate string        `json:"certificate"` // the host's, PEM
	CA          string        `json:"ca"`          // the installation's, PEM
	GossipKey   string        `json:"gossipKey"`   // secret
	Servers     []HostAddress `json:"servers"`     // through whom it finds the others
}

// HostAddress is where a host is reached.
type HostAddress struct {
	Name    string `json:"name"`
	Address string `json:"address"` // an IP
}
