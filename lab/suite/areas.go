package suite

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const areasFile = "scripts/areas"

// Area is a section of scripts/areas, which explains the fields.
type Area struct {
	Name, Subject        string
	Packages, Lab, Needs []string
}

// Areas is a list of areas.
type Areas []Area

// ReadAreas reads scripts/areas below root. It fails on a line that it does not know.
func ReadAreas(root string) (Areas, error) {
	text, err := os.ReadFile(filepath.Join(root, areasFile))
	if err != nil {
		return nil, err
	}

	var areas Areas
	var lists map[string]*[]string // of the current area
	for line := range strings.Lines(string(text)) {
		key, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case key == "" || key == "#":
		case strings.HasPrefix(key, "["):
			areas = append(areas, Area{Name: strings.Trim(key, "[]"), Subject: rest})
			area := &areas[len(areas)-1]
			lists = map[string]*[]string{"packages:": &area.Packages, "lab:": &area.Lab, "needs:": &area.Needs}
		case lists[key] != nil:
			*lists[key] = append(*lists[key], strings.Fields(rest)...)
		default:
			return nil, fmt.Errorf("%s: unknown line %q", areasFile, line)
		}
	}
	return areas, nil
}

// Select returns the named areas, or all if there is no name. The error for an unknown name lists the known ones.
func (areas Areas) Select(names []string) (Areas, error) {
	if len(names) == 0 {
		return areas, nil
	}

	var selected Areas
	for _, name := range names {
		i := slices.IndexFunc(areas, func(a Area) bool { return a.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no area %q; choose from these:%s", name, areas.table())
		}
		selected = append(selected, areas[i])
	}
	return selected, nil
}

func (areas Areas) table() string {
	var text strings.Builder
	for _, area := range areas {
		fmt.Fprintf(&text, "\n  %-12s%s", area.Name, area.Subject)
	}
	return text.String()
}

// Needs returns the arguments for scripts/install-test-deps.
func (areas Areas) Needs() []string {
	var needs []string
	for _, area := range areas {
		needs = append(needs, area.Needs...)
	}
	slices.Sort(needs)
	return slices.Compact(needs)
}

func (areas Areas) ofPackage(dir string) string {
	for _, area := range areas {
		if slices.Contains(area.Packages, dir) {
			return area.Name
		}
	}
	if dir == "." {
		return ""
	}
	return areas.ofPackage(path.Dir(dir))
}

func (areas Areas) ofLabTest(name string) string {
	for _, area := range areas {
		for _, pattern := range area.Lab {
			if matches, _ := path.Match(pattern, name); matches {
				return area.Name
			}
		}
	}
	return ""
}
