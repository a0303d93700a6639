package metrics

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/formattest"
)

// No single scrape has all metrics, because an unknown value has no series. So this reads their names from the source.
func TestStableFormat(t *testing.T) {
	files, _ := filepath.Glob("*.go") // the pattern is well formed
	call := regexp.MustCompile(`\b(gauge|counter|optional|add)\("(\w+)",`)
	var facts []string
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range call.FindAllStringSubmatch(string(source), -1) {
			kind := "gauge"
			if m[1] == "counter" || (m[1] == "optional" && strings.HasSuffix(m[2], "_total")) {
				kind = "counter"
			}
			facts = append(facts, "pgctl_"+m[2]+" "+kind)
		}
	}
	formattest.Each(t, func(r formattest.Release) { r.Keeps("metrics.txt", facts) })
}
