package api

import (
	"cmp"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// QueryRequest is the body of POST /v1/clusters/{name}/query.
type QueryRequest struct {
	SQL      string `json:"sql"`                // one statement, of at most 16 KiB
	Database string `json:"database,omitempty"` // default: postgres
	Timeout  string `json:"timeout,omitempty"`  // default: 10s; at most 1m
	// OwnLogin logs in as the person who asks, with the token of this request. The cluster gets to see the token.
	OwnLogin bool `json:"ownLogin,omitempty"`
}

// Check returns the time limit of r, or an error with model.CodeInvalid.
func (r QueryRequest) Check() (time.Duration, error) {
	const maxLength = 16 << 10
	timeout, err := model.ParseDuration(cmp.Or(r.Timeout, "10s"), "timeout")
	switch {
	case err != nil:
	case timeout < time.Millisecond || timeout > time.Minute:
		err = model.Invalid("timeout", "must be positive, and at most 1m")
	case strings.TrimSpace(r.SQL) == "" || len(r.SQL) > maxLength || strings.ContainsRune(r.SQL, 0):
		err = model.Invalid("sql", "must be a statement of at most %d KiB", maxLength>>10)
	case strings.ContainsRune(r.Database, 0):
		err = model.Invalid("database", "%.80q is not a name", r.Database)
	}
	return timeout, err
}

// QueryResult is the response to a QueryRequest.
type QueryResult struct {
	Cluster string      `json:"cluster"`
	Columns []string    `json:"columns"`
	Rows    [][]*string `json:"rows"` // in PostgreSQL's text format; null for NULL
	// Truncated is true if there were more than 1,000 rows, or 256 KiB.
	Truncated bool `json:"truncated,omitempty"`
}

// Shortfalls implements model.Result.
func (r QueryResult) Shortfalls() []model.Shortfall {
	if !r.Truncated {
		return nil
	}
	return []model.Shortfall{model.Shortf(model.ShortUnknown, "the result is cut off after %d rows", len(r.Rows))}
}

// Deviations is the response to GET /v1/clusters/{name}/deviations.
type Deviations struct {
	Cluster    string      `json:"cluster"`
	Deviations []Deviation `json:"deviations" output:"items"`
	// Truncated is true if the cluster has more than 2,000 roles, databases or settings, so that some may be missing.
	Truncated bool `json:"truncated,omitempty"`
}

// Shortfalls implements model.Result.
func (d Deviations) Shortfalls() []model.Shortfall {
	if !d.Truncated {
		return nil
	}
	return []model.Shortfall{model.Shortf(model.ShortUnknown, "it has too many roles, databases or settings to check all")}
}

// Deviation is a way in which a cluster differs from its class or its manifest. Likely secrets are hidden.
type Deviation struct {
	// Source is SourceManifest if the manifest overrides the class, and SourceSQL for a change in PostgreSQL.
	Source   ObjectSource `json:"source"`
	Subject  string       `json:"subject"` // such as "role app: work_mem"
	Value    string       `json:"value"`
	Declared string       `json:"declared,omitempty"` // absent if nothing declares the subject
}
