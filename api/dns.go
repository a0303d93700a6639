package api

// DNS is the response to GET /v1/dns.
type DNS struct {
	Meta
	Zone         string     `json:"zone"`
	UpdateServer string     `json:"updateServer,omitempty"` // host:port that receives dynamic updates
	Clusters     []DNSNames `json:"clusters" output:"items"`
}

// DNSNames are the names of a cluster. A name is empty if it would be too long, or if another cluster has it.
type DNSNames struct {
	Cluster string `json:"cluster"`
	Primary string `json:"primary"`
	Replica string `json:"replica"`
	Port    int    `json:"port"`
}

// DNSUpdates is the body of PUT /v1/dns/updates: a server that accepts dynamic updates (RFC 2136), and its TSIG key.
type DNSUpdates struct {
	Server    string `json:"server"` // host, or host:port; the default port is 53
	KeyName   string `json:"keyName"`
	Algorithm string `json:"algorithm" enum:"hmac-sha1,hmac-sha224,hmac-sha256,hmac-sha384,hmac-sha512"`
	Secret    string `json:"secret"` // base64; stored encrypted
	// Owner takes over the names of a lost installation. It is the value of "pgctl-owner" in their TXT records.
	Owner string `json:"owner,omitempty"`
}
