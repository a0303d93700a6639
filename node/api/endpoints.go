package api

import (
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// Endpoints is the response to GET /v1/clusters/{name}/endpoints.
type Endpoints struct {
	Cluster   string      `json:"cluster"`
	Epoch     model.Epoch `json:"epoch"`
	Phase     model.Phase `json:"phase"`
	Primary   *Endpoint   `json:"primary"` // nil while no instance accepts writes
	Standbys  []Endpoint  `json:"standbys"`
	ReadWrite ConnStrings `json:"readWrite"`
	ReadOnly  ConnStrings `json:"readOnly"`

	// PrimaryDNSName resolves to the primary, and ReplicaDNSName to the standbys or, if none is available, to the
	// primary. They have no trailing dot. Both are empty unless the installation has a DNS zone or update server
	// configured, because applications cannot be expected to resolve them otherwise.
	PrimaryDNSName string `json:"primaryDNSName,omitempty"`
	ReplicaDNSName string `json:"replicaDNSName,omitempty"`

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
	URI      string `json:"uri"`      // libpq
	Keywords string `json:"keywords"` // libpq
	JDBC     string `json:"jdbc"`
}

// Target selects the user, database and kind of instance for a connection string.
type Target struct {
	User     string // empty: the driver's default
	Database string // empty: postgres
	Replica  bool   // prefer a standby
}

// connectTimeout is the number of seconds after which a driver tries the next host. Without it, an
// unreachable host blocks for minutes.
const connectTimeout = "3"

// ConnectionStrings returns connection strings that try endpoints in order, or the zero value if there are
// none.
func ConnectionStrings(endpoints []Endpoint, target Target) ConnStrings {
	if len(endpoints) == 0 {
		return ConnStrings{}
	}
	database, attrs, serverType := target.Database, "read-write", "primary"
	if database == "" {
		database = "postgres"
	}
	if target.Replica {
		attrs, serverType = "prefer-standby", "preferSecondary"
	}
	var addresses, hosts, ports []string
	for _, e := range endpoints {
		addresses = append(addresses, net.JoinHostPort(e.Address, strconv.Itoa(e.Port)))
		hosts = append(hosts, e.Address)
		ports = append(ports, strconv.Itoa(e.Port))
	}
	list, user, jdbcUser, keyword := strings.Join(addresses, ","), "", "", ""
	if target.User != "" {
		user = strings.ReplaceAll(url.QueryEscape(target.User), "+", "%20")
		jdbcUser = "&user=" + user
		user += "@"
		keyword = " user=" + quoteKeyword(target.User)
	}
	path := url.PathEscape(database)
	return ConnStrings{
		URI: "postgresql://" + user + list + "/" + path + "?target_session_attrs=" + attrs +
			"&sslmode=require&connect_timeout=" + connectTimeout,
		Keywords: "host=" + strings.Join(hosts, ",") + " port=" + strings.Join(ports, ",") + keyword +
			" dbname=" + quoteKeyword(database) + " target_session_attrs=" + attrs +
			" sslmode=require connect_timeout=" + connectTimeout,
		JDBC: "jdbc:postgresql://" + list + "/" + path + "?targetServerType=" + serverType +
			"&sslmode=require&connectTimeout=" + connectTimeout + jdbcUser,
	}
}

// quoteKeyword quotes a value for a libpq keyword/value string, if needed.
func quoteKeyword(value string) string {
	if value != "" && !strings.ContainsAny(value, ` '\`) {
		return value
	}
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
}
