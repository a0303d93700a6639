package suite

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Outcome is how a test has ended.
type Outcome string

// The outcomes. Only a test with all its results can be Flaky or Missing.
const (
	Passed  Outcome = "passed"
	Failed  Outcome = "failed"
	Skipped Outcome = "skipped"
	Flaky   Outcome = "flaky" // it has passed after a failure on the same revision
	Missing Outcome = "missing"
)

// resultsFile has a Result on each line. It lies in REVISION/SCOPE below the directory of results.
const resultsFile = "results.jsonl"

// Result is one attempt at a test. A later line with the same ID and Log corrects an earlier one.
type Result struct {
	ID
	// Revision is the abbreviated commit. With uncommitted changes, a plus sign and their hash follow.
	Revision string    `json:"revision"`
	Outcome  Outcome   `json:"outcome"`
	Ended    time.Time `json:"ended"`
	Seconds  float64   `json:"seconds"`
	Load     float64   `json:"load"` // the machine's load average of one minute, at the end
	Log      string    `json:"log"`  // the file with the output, relative to the directory of results
	// SkippedParts names the subtests that were skipped.
	SkippedParts []string `json:"skippedParts,omitempty"`
}

// history has the results of each test, oldest first.
type history map[ID][]Result

func (h history) add(result Result) {
	results := slices.DeleteFunc(h[result.ID], func(old Result) bool { return old.Log == result.Log })
	h[result.ID] = append(results, result)
}

// verdict returns the outcome of a test on the last revision on which it ran, and the result that explains it. A skip
// hides no other result.
func (h history) verdict(id ID) (Outcome, Result) {
	outcome := Missing
	var evidence Result
	for _, result := range h[id] {
		failedHere := evidence.Outcome == Failed && evidence.Revision == result.Revision
		switch {
		case result.Outcome == Skipped && outcome != Missing:
		case result.Outcome == Passed && failedHere:
			outcome = Flaky
		default:
			outcome = result.Outcome
			evidence = result
		}
	}
	return outcome, evidence
}

// seenFrom removes the results that say too little about the current revision: all others if the test has run on that,
// and a pass with uncommitted changes that may have been discarded.
func (h history) seenFrom(current string) history {
	for id, results := range h {
		ranHere := slices.ContainsFunc(results, func(r Result) bool { return r.Revision == current && r.Outcome != Skipped })
		h[id] = slices.DeleteFunc(results, func(r Result) bool {
			uncommittedPass := r.Outcome == Passed && strings.Contains(r.Revision, "+")
			return r.Revision != current && (ranHere || uncommittedPass)
		})
	}
	return h
}

// readHistory returns the results of a scope on the revisions that count.
func readHistory(dir string, scope Scope, counts func(revision string) bool) (history, error) {
	revisions, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	var all []Result
	for _, revision := range revisions {
		if !revision.IsDir() || !counts(revision.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, revision.Name(), string(scope), resultsFile))
		if err != nil && !os.IsNotExist(err) {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			// A crash or a full disk can leave a part of a line. That test is missing, and runs again.
			var result Result
			if json.Unmarshal([]byte(line), &result) == nil {
				all = append(all, result)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b Result) int { return a.Ended.Compare(b.Ended) })
	h := history{}
	for _, result := range all {
		h.add(result)
	}
	return h, nil
}

// unversioned is the revision of sources that are not in a git repository.
const unversioned = "unversioned"

// currentRevision returns the Result.Revision of the work tree at root.
func currentRevision(root string) (string, error) {
	commit, err := output(root, "git", "rev-parse", "--short=12", "HEAD")
	if err != nil {
		return unversioned, nil
	}
	changes, err := output(root, "git", "diff", "--binary", "HEAD")
	if err != nil {
		return "", err
	}
	untracked, err := output(root, "git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return "", err
	}
	if changes == "" && untracked == "" {
		return commit, nil
	}

	hash := sha256.New()
	hash.Write([]byte(changes + untracked))
	for name := range strings.SplitSeq(untracked, "\x00") {
		content, _ := os.ReadFile(filepath.Join(root, name)) // of anything but a file, the name must do
		hash.Write(content)
	}
	return fmt.Sprintf("%s+%.4x", commit, hash.Sum(nil)), nil
}

// revisionsSince returns a function that accepts the revisions from the commit first up to HEAD, also those with
// uncommitted changes. If first is empty, it accepts those of all ancestors.
func revisionsSince(root, first string) (func(revision string) bool, error) {
	args := []string{"rev-list", "--abbrev-commit", "--abbrev=12", "HEAD"}
	if first != "" {
		if _, err := output(root, "git", "merge-base", "--is-ancestor", first, "HEAD"); err != nil {
			return nil, fmt.Errorf("SINCE: %s is not an ancestor of HEAD", first)
		}
		args = append(args, "--not", first+"^@")
	}
	list, err := output(root, "git", args...)
	if err != nil {
		return nil, err
	}

	commits := strings.Fields(list)
	return func(revision string) bool {
		commit, _, _ := strings.Cut(revision, "+")
		return slices.Contains(commits, commit)
	}, nil
}
