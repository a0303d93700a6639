package api

import (
	"regexp"
	"strings"
	"time"
)

// ManyRows is how many rows of one table a transaction must delete or update to count as destructive.
const ManyRows = 100

// ChangeKind is what a destructive commit has done to an object.
type ChangeKind string

// Kinds of changes.
const (
	DropDatabase ChangeKind = "drop-database"
	DropSchema   ChangeKind = "drop-schema"
	DropTable    ChangeKind = "drop-table"
	Truncate     ChangeKind = "truncate"
	DeleteRows   ChangeKind = "delete"
	UpdateRows   ChangeKind = "update"
)

// DataChange is the effect of a destructive commit on one object. Names are those from before the transaction.
type DataChange struct {
	// ID is the timeline and LSN of the commit record, such as 2@0/3A000F8. All changes of a transaction share it.
	ID   string     `json:"id"`
	Time time.Time  `json:"time"` // of the commit
	Kind ChangeKind `json:"kind"`
	// Database is omitted if its name could not be established.
	Database string `json:"database,omitempty"`
	// Object is SCHEMA.TABLE or a schema, quoted as in SQL. It is omitted for a database, and if the name could not be
	// established.
	Object string `json:"object,omitempty"`
	// Unnamed identifies an object whose name or database is unknown, such as "file 16402 in database 16384".
	Unnamed string `json:"unnamed,omitempty"`
	Rows    int64  `json:"rows,omitempty"` // that were deleted or updated; the WAL has no count for the other kinds
	// Children are the partitions and inheriting tables whose changes this one includes, and Parents the tables above
	// Object, the topmost first. Both are named like Object.
	Children []string `json:"children,omitempty"`
	Parents  []string `json:"parents,omitempty"`

	Session *ChangeSession `json:"session,omitempty"` // omitted unless the log or pgview has a fitting statement
}

// ChangeSession is a statement of the change's kind that named its object, in its database, shortly before the commit.
type ChangeSession struct {
	User        string `json:"user,omitempty"`
	Application string `json:"application,omitempty"`
	Client      string `json:"client,omitempty"` // its address; only pgview has it
	Statement   string `json:"statement"`
	Source      string `json:"source" enum:"log,pgview"`
}

// DataChanges is the response of GET /v1/clusters/{name}/changes.
type DataChanges struct {
	Meta
	Changes []DataChange `json:"changes"`        // newest first
	More    bool         `json:"more,omitempty"` // the list ends at its limit, or omits the smallest of very many
	// Begins is the end of the oldest backup, if that is later than the requested time. Nothing earlier is listed.
	Begins time.Time `json:"begins,omitzero"`
	// Unread is the number of bytes of WAL that have yet to be read, or 1 if that is unknown. Repeat the request until it
	// is omitted.
	Unread   int64    `json:"unread,omitempty"`
	Problems []string `json:"problems,omitempty"` // why some WAL cannot be read
}

// Describe returns the object of c, or that its name is unknown.
func (c DataChange) Describe() string {
	switch {
	case c.Unnamed != "":
		return "name unknown (" + c.Unnamed + ")"
	case c.Kind == DropDatabase:
		return c.Database
	}
	return c.Object
}

var plainWord = regexp.MustCompile(`^[-\w@/.]+$`)

// UndoCommand returns the command that brings back what c has destroyed in a cluster.
func (c DataChange) UndoCommand(cluster string) string {
	words := []string{"pgctl", "restore", cluster, "--before", c.ID}
	switch {
	case c.Database == "":
		words = append(words, "--as", cluster+"-before")
	case c.Object != "" && c.Kind != DropSchema:
		words = append(words, "--database", c.Database, "--table", c.Object)
	default:
		words = append(words, "--database", c.Database)
	}

	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
