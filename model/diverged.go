package model

import "fmt"

// DivergedWAL describes WAL that an instance had but the primary did not, and where it was kept when the instance was
// rewound or reinitialized.
type DivergedWAL struct {
	Timeline Timeline `json:"timeline"` // on which it ends
	From     LSN      `json:"from"`     // where the histories fork
	To       LSN      `json:"to"`
	// Commits is the number of commit records. Clients may have been told of these commits if replication was
	// asynchronous or data loss was accepted.
	Commits int    `json:"commits"`
	Partial bool   `json:"partial,omitempty"` // Dir holds only part of the range
	Dir     string `json:"dir,omitempty"`     // on the instance's host
}

// String returns text such as "0/3000060 to 0/3004A18 of timeline 1 (12 commits), kept in /var/lib/pgctl/…".
func (d DivergedWAL) String() string {
	commits := "commits"
	if d.Commits == 1 {
		commits = "commit"
	}

	kept := "kept in " + d.Dir
	switch {
	case d.Dir == "":
		kept = "not kept"
	case d.Partial:
		kept = "partly " + kept
	}

	return fmt.Sprintf("%s to %s of timeline %d (%d %s), %s", d.From, d.To, d.Timeline, d.Commits, commits, kept)
}
