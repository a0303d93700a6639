package api

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Databases is the response to GET /v1/clusters/{name}/databases.
type Databases struct {
	Cluster   string         `json:"cluster"`
	Databases []DatabaseInfo `json:"databases" output:"items"` // by name, without the templates
	Truncated bool           `json:"truncated,omitempty"`      // there are more
	Next      *InventoryPage `json:"next,omitempty"`           // the parameters of the request for them
	// ClientsProblem is why the last client of each database is unknown.
	ClientsProblem string `json:"clientsProblem,omitempty"`
}

// Unexamined returns the databases that have a problem.
func (d Databases) Unexamined() (all []UnexaminedDatabase) {
	for _, info := range d.Databases {
		if info.Problem != "" {
			all = append(all, UnexaminedDatabase{Name: info.Name, Problem: info.Problem})
		}
	}
	return all
}

// Shortfalls implements model.Result.
func (d Databases) Shortfalls() []model.Shortfall {
	all := unknownInList(d.Unexamined(), d.ClientsProblem)
	if d.Truncated {
		all = append(all, model.Shortf(model.ShortUnknown, "the cluster has more databases than can be listed"))
	}
	return all
}

// Roles is the response to GET /v1/clusters/{name}/roles.
type Roles struct {
	Cluster string `json:"cluster"`
	// Roles is sorted by name. It lacks the predefined roles, and those whose names begin with pgctl.
	Roles     []RoleInfo     `json:"roles" output:"items"`
	Truncated bool           `json:"truncated,omitempty"` // there are more roles, or more databases than were examined
	Next      *InventoryPage `json:"next,omitempty"`      // the parameters of the request for them
	// Unexamined has the databases in which the access of all roles is unknown.
	Unexamined []UnexaminedDatabase `json:"unexamined,omitempty"`
	// ClientsProblem is why the last client of each role is unknown.
	ClientsProblem string `json:"clientsProblem,omitempty"`
}

// Shortfalls implements model.Result.
func (r Roles) Shortfalls() []model.Shortfall {
	all := unknownInList(r.Unexamined, r.ClientsProblem)
	if r.Truncated {
		all = append(all, model.Shortf(model.ShortUnknown, "the cluster has more roles or databases than can be examined"))
	}
	return all
}

// InventoryPage is a part of the lists of databases and roles: some databases, some roles, and the access of those
// roles to those databases. A database or role is on several pages if its access is.
type InventoryPage struct {
	AfterDatabase string `json:"afterDatabase"` // empty for the first
	AfterRole     string `json:"afterRole"`     // empty for the first
}

// Query returns p as the parameters of a request.
func (p InventoryPage) Query() url.Values {
	return url.Values{"afterDatabase": {p.AfterDatabase}, "afterRole": {p.AfterRole}}
}

// UnexaminedDatabase is a database whose catalogs could not be read.
type UnexaminedDatabase struct {
	Name    string `json:"name"`
	Problem string `json:"problem"`
}

// unknownInList returns one shortfall for all databases that have the same problem, and one for clientsProblem.
func unknownInList(unexamined []UnexaminedDatabase, clientsProblem string) (all []model.Shortfall) {
	var problems []string
	names := map[string][]string{} // by problem
	for _, d := range unexamined {
		if names[d.Problem] == nil {
			problems = append(problems, d.Problem)
		}
		names[d.Problem] = append(names[d.Problem], d.Name)
	}

	for _, problem := range problems {
		subject := "database " + names[problem][0]
		if len(names[problem]) > 1 {
			subject = "each of the databases " + strings.Join(names[problem], ", ")
		}
		all = append(all, model.Shortf(model.ShortUnknown, "%s could not be examined: %s", subject, problem))
	}
	if clientsProblem != "" {
		all = append(all, model.Shortf(model.ShortUnknown, "the last clients are unknown: %s", clientsProblem))
	}
	return all
}

// ObjectSource tells what has made a database, role or extension.
type ObjectSource string

// Values of ObjectSource.
const (
	SourceManifest       ObjectSource = "manifest"
	SourceTeam           ObjectSource = "team"           // a person, or one of their groups
	SourceInfrastructure ObjectSource = "infrastructure" // an infrastructure role
	SourceBuiltIn        ObjectSource = "built-in"
	SourceSQL            ObjectSource = "sql" // nothing declares it
)

// DatabaseInfo describes a database as the primary has it.
type DatabaseInfo struct {
	Name       string            `json:"name"`
	Owner      string            `json:"owner"`
	Source     ObjectSource      `json:"source"`
	SizeBytes  *int64            `json:"sizeBytes,omitempty"`
	Settings   map[string]string `json:"settings,omitempty"`   // likely secrets are hidden
	Extensions []ExtensionInfo   `json:"extensions,omitempty"` // without plpgsql
	Access     []RoleAccess      `json:"access,omitempty"`     // of the roles that can log in and are no superusers
	LastClient *Client           `json:"lastClient,omitempty"` // of the last 8 days
	Problem    string            `json:"problem,omitempty"`    // why its size, extensions or access are unknown
}

// ExtensionInfo describes an installed extension.
type ExtensionInfo struct {
	Name    string       `json:"name"`
	Version string       `json:"version"`
	Schema  string       `json:"schema"`
	Source  ObjectSource `json:"source"`
}

// RoleInfo describes a role as the primary has it.
type RoleInfo struct {
	Name            string            `json:"name"`
	Source          ObjectSource      `json:"source"`
	Attributes      []string          `json:"attributes,omitempty"` // such as LOGIN, SUPERUSER and NOINHERIT
	MemberOf        []string          `json:"memberOf,omitempty"`
	ConnectionLimit *int              `json:"connectionLimit,omitempty"`
	Settings        map[string]string `json:"settings,omitempty"`   // likely secrets are hidden
	Access          []RoleAccess      `json:"access,omitempty"`     // if it can log in and is no superuser
	LastClient      *Client           `json:"lastClient,omitempty"` // of the last 8 days
	// PasswordSince is when pgctl set the role's password. It is absent if pgctl has none, or does not know its age.
	PasswordSince time.Time `json:"passwordSince,omitzero"`
}

// ListsAccess reports whether Access applies to the role.
func (r RoleInfo) ListsAccess() bool {
	return slices.Contains(r.Attributes, "LOGIN") && !slices.Contains(r.Attributes, "SUPERUSER")
}

// AccessLevel is the most that a role can do in a database.
type AccessLevel string

// Values of AccessLevel.
const (
	AccessOwner AccessLevel = "owner" // it has the privileges of the database's owner
	AccessWrite AccessLevel = "write"
	AccessRead  AccessLevel = "read"
)

// RoleAccess is what the privileges of a role allow it, whoever has granted them. Those on single columns are not
// counted.
type RoleAccess struct {
	Role     string      `json:"role"`
	Database string      `json:"database"`
	Level    AccessLevel `json:"level"`
	Partial  bool        `json:"partial,omitempty"` // it has that level on only some tables
}

// Describe returns a phrase such as "read" or "write some".
func (a RoleAccess) Describe() string {
	if a.Partial {
		return string(a.Level) + " some"
	}
	return string(a.Level)
}
