package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// The keys of the secret with the credentials for spec.standby.standby_host. All but the first two are optional.
const (
	SourceUsernameKey = "username"
	SourcePasswordKey = "password"
	SourceSSLModeKey  = "sslmode" // as in libpq, except allow; the default is prefer
	SourceCAKey       = "ca.crt"  // PEM; required by verify-ca and verify-full

	SourceChannelBindingKey = "channel_binding" // require, or prefer, which is the default
	// SourceRequireAuthKey lists the methods with which the server may ask for the password, as in libpq: scram-sha-256,
	// md5, password and none. Unless the certificate is verified, md5 and password are only used if it names them.
	SourceRequireAuthKey = "require_auth"
)

// ImportRequest is the body of POST /v1/import-plan, which checks a source and changes nothing.
type ImportRequest struct {
	Name       string        `json:"name"`
	Team       string        `json:"team,omitempty"`
	Instances  int           `json:"instances"`
	VolumeSize string        `json:"volumeSize,omitempty"` // default: twice the size of the source
	Standby    model.Standby `json:"standby"`              // hosts and ports
	// Cluster names a source in this installation, in place of Standby and Credentials. The import is then logical, and
	// the team, instances and version default to those of the source.
	Cluster string `json:"cluster,omitempty"`
	// StoreSecrets has the daemon store what an import from Cluster needs: its credentials, and its roles' passwords.
	StoreSecrets bool `json:"storeSecrets,omitempty"`
	// Credentials has the keys of the secret, such as SourcePasswordKey.
	Credentials map[string]string `json:"credentials"`
	// AllowCollationChange turns a difference between the C libraries of source and hosts into a warning.
	AllowCollationChange bool `json:"allowCollationChange,omitempty"`
	// AllowDataLoss agrees that the unlogged tables of the source are empty in a physical copy.
	AllowDataLoss bool `json:"allowDataLoss,omitempty"`

	// Logical selects logical replication, which needs no superuser. The other fields apply only to that.
	Logical        bool     `json:"logical,omitempty"`
	Version        int      `json:"version,omitempty"`   // major version of the cluster; default: the newest installed
	Databases      []string `json:"databases,omitempty"` // default: all
	SkipExtensions []string `json:"skipExtensions,omitempty"`
}

// ImportPlan is the response to an ImportRequest. To carry it out, store the credentials and Proof as Secret, and
// apply Manifest. For a source in this installation, repeat the request with StoreSecrets instead of storing them.
type ImportPlan struct {
	Meta
	Source   string   `json:"source"` // address of its primary
	Version  string   `json:"version"`
	Bytes    int64    `json:"bytes"`
	Creates  []string `json:"creates,omitempty"` // what the cluster will create on the source
	Warnings []string `json:"warnings,omitempty"`
	Secret   string   `json:"secret"`   // the name under which to store the credentials
	Manifest string   `json:"manifest"` // YAML
	// Proof has the keys of the secret that make later logins demand what the source has proved in the first ones.
	Proof map[string]string `json:"proof,omitempty"`

	// Exists is true if the same import is in progress. Only Source is set then, to all its hosts.
	Exists bool `json:"exists,omitempty"`
}

// CutoverRequest is the body of POST /v1/clusters/{name}/cutover.
type CutoverRequest struct {
	// Checkpoint is the "Latest checkpoint location" that pg_controldata prints for the stopped source. It is needed
	// only if pgctl could not watch the source since its shutdown.
	Checkpoint model.LSN `json:"checkpoint,omitempty"`
	// AllowSlotLoss agrees that the cluster lacks the logical slots of the source, so their consumers can miss changes.
	AllowSlotLoss bool `json:"allowSlotLoss,omitempty"`
}

// CutoverStatus tells whether a cutover would be accepted or, in response to a CutoverRequest, that it was.
type CutoverStatus struct {
	Meta
	Ready   bool   `json:"ready"`
	Message string `json:"message"` // what was proven, or what is missing
	// Pending is true if the obstacle ends by itself once the source has been shut down.
	Pending bool   `json:"pending,omitempty"`
	Hint    string `json:"hint,omitempty"`

	Operation model.OperationID `json:"operation,omitempty"` // of a cutover that was accepted
}

// FenceLease is how long a fence on a running source lasts without being renewed.
const FenceLease = time.Minute

// SourceFence tells which hosts of a standby cluster's source cannot start again once they have been shut down. A fence
// on a running server is lifted unless it is renewed within a minute.
type SourceFence struct {
	Meta
	Hosts []FencedHost `json:"hosts"`
}

// FencedHost is one host of a source.
type FencedHost struct {
	Address string `json:"address"`
	Fenced  bool   `json:"fenced"`
	Reason  string `json:"reason,omitempty"` // why it could not be fenced
	// Declined is true if the server is running, but cannot be fenced. It is false for one that does not answer.
	Declined bool `json:"declined,omitempty"`
}
