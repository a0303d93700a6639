package model

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// PackPrefix begins the names of the files of a repository that hold the blocks of backups.
const PackPrefix = "packs-"

// FileChecks summarizes the verdicts on the files of a series, which its repository has.
type FileChecks struct {
	At    time.Time  `json:"at,omitzero"` // when it was made
	Packs PackCounts `json:"packs,omitzero"`

	Since  time.Time `json:"since,omitzero"`   // every file has been read back, or was first seen, since then
	Due    time.Time `json:"due,omitzero"`     // when the oldest reading becomes too old; omitted if reading back is off
	Unread int       `json:"unread,omitempty"` // files that wait to be read
	Error  string    `json:"error,omitempty"`  // why the last attempt has failed

	Damaged int      `json:"damaged,omitempty"` // files of any kind that are bad and not repaired
	Flaws   []string `json:"flaws,omitempty"`   // describes the first of those
}

// PackCounts is the number of packs with each verdict.
type PackCounts struct {
	Proven   int `json:"proven"`
	Unproven int `json:"unproven"`
	Repaired int `json:"repaired"` // damaged, but every block that a backup uses is intact or was replaced
	Bad      int `json:"bad"`
}

// Overdue reports whether a file has gone unread for longer than it should.
func (c FileChecks) Overdue(now time.Time) bool { return !c.Due.IsZero() && now.After(c.Due) }

// String returns the counts of the packs and the state of the reading, in one line.
func (c FileChecks) String() string {
	text := fmt.Sprintf("%d proven, %d unproven, %d repaired, %d bad",
		c.Packs.Proven, c.Packs.Unproven, c.Packs.Repaired, c.Packs.Bad)
	switch {
	case c.Error != "":
		return text + "; failed to read files back: " + c.Error
	case c.Due.IsZero():
		return text + "; reading back is off"
	case c.Unread > 0:
		return text + fmt.Sprintf("; %d files are to be read back by %s", c.Unread, c.Due.UTC().Format(time.RFC3339))
	}
	return text + "; all files were read back since " + c.Since.UTC().Format(time.RFC3339)
}

// LacksBlocks reports whether b is unusable because of a pack. What does not need the bad blocks can be restored.
func (b BaseBackup) LacksBlocks() bool {
	return b.Unusable != "" && strings.HasPrefix(b.BadFile, PackPrefix)
}

// Salvaged returns s as if no backup lacked blocks.
func (s Series) Salvaged() Series {
	s.Backups = slices.Clone(s.Backups)
	for i, b := range s.Backups {
		if b.LacksBlocks() {
			s.Backups[i].Unusable = ""
		}
	}
	return s
}
