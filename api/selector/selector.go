// Package selector chooses clusters with the syntax of Kubernetes' label selectors, as in
// "env=prod,tier in (gold,silver),version<17". Beside its labels, each cluster has the keys name, team, class, version
// and health, which hide labels of those names.
//
// A selector guards against typos, since a check or a change that silently meets no cluster, or all, does harm.
package selector

import (
	"maps"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// maxLength is in bytes. It has room for the names of 300 clusters.
const maxLength = 20 << 10

const listHint = "pgctl list --show-labels shows the teams and labels"

const (
	keyName    = "name"
	keyTeam    = "team"
	keyClass   = "class"
	keyVersion = "version"
	keyHealth  = "health"
)

// A Selector is a list of requirements, all of which a cluster must meet.
type Selector struct {
	declared labels.Requirements // on what a manifest says
	health   labels.Requirements
}

// Parse fails with model.CodeInvalid if text is malformed or empty, or has a value that is empty or impossible.
func Parse(text string) (s Selector, _ error) {
	if len(text) > maxLength {
		return s, invalid("is longer than %d KiB", maxLength>>10)
	}
	all, err := labels.ParseToRequirements(text)
	if err != nil {
		return s, invalid("%.100q is malformed", text) // the parser's message quotes its own grammar
	}
	if len(all) == 0 {
		return s, invalid("is empty")
	}

	for _, r := range all {
		if err := checkValues(r); err != nil {
			return s, err
		}
		if r.Key() == keyHealth {
			s.health = append(s.health, r)
		} else {
			s.declared = append(s.declared, r)
		}
	}
	return s, nil
}

func checkValues(r labels.Requirement) error {
	var levels []string
	for _, level := range api.Levels {
		levels = append(levels, string(level))
	}

	for _, value := range r.ValuesUnsorted() {
		if value == "" { // as in env!=$UNSET
			return invalid("%s has an empty value", r.Key())
		}
		if _, err := strconv.Atoi(value); r.Key() == keyVersion && err != nil {
			return invalid("%q is not a major version, such as 17", value)
		}
		if r.Key() == keyHealth && !slices.Contains(levels, value) {
			return model.Invalid(api.SelectorParam, "%q is none of the levels of health %v", value, levels).
				Suggest(value, levels)
		}
	}
	return nil
}

func invalid(format string, args ...any) error {
	return model.Invalid(api.SelectorParam, format, args...).
		WithHint("write it as in env=prod,team!=shop,version<17,health in (down,degraded)")
}

// AsksHealth reports whether s has a requirement on the health.
func (s Selector) AsksHealth() bool { return len(s.health) > 0 }

// Matches reports whether c matches, whatever its health. The zero Selector matches all.
func (s Selector) Matches(c *model.Cluster) bool { return matches(s.declared, valuesOf(c)) }

// Select returns the names of the clusters that match. It calls healthOf only if s asks about the health. It fails with
// model.CodeNotFound if no cluster has one of the labels or values, or if none would match whatever its health.
func (s Selector) Select(all []*model.Cluster, healthOf func(names []string) map[string]api.Level) ([]string, error) {
	var names []string
	for _, c := range all {
		if s.Matches(c) {
			names = append(names, c.Name)
		}
	}

	known := valuesByKey(all)
	for _, r := range s.declared {
		if err := checkKnown(r, known); err != nil {
			return nil, err
		}
	}
	if len(names) == 0 && len(s.declared) > 0 {
		return nil, model.Errorf(model.CodeNotFound, "no cluster matches %.300s", labels.NewSelector().Add(s.declared...)).
			WithHint(listHint)
	}
	if len(s.health) == 0 {
		return names, nil
	}

	levels := healthOf(names)
	return slices.DeleteFunc(names, func(name string) bool {
		return !matches(s.health, labels.Set{keyHealth: string(levels[name])})
	}), nil
}

// CheckLabels fails with model.CodeNotFound if s names a label that none of the clusters has.
func (s Selector) CheckLabels(all []*model.Cluster) error {
	known := valuesByKey(all)
	for _, r := range s.declared {
		if _, isKnown := known[r.Key()]; !isKnown {
			return checkKnown(r, known)
		}
	}
	return nil
}

func valuesByKey(all []*model.Cluster) map[string][]string {
	known := map[string][]string{keyName: nil, keyTeam: nil, keyClass: nil, keyVersion: nil}
	for _, c := range all {
		for key, value := range valuesOf(c) {
			known[key] = append(known[key], value)
		}
	}
	return known
}

// checkKnown refuses a key or value that no cluster has. A version may be one that all have left.
func checkKnown(r labels.Requirement, known map[string][]string) error {
	values, isKnown := known[r.Key()]
	if !isKnown {
		return model.Errorf(model.CodeNotFound, "no cluster has the label %s", r.Key()).
			Suggest(r.Key(), append(slices.Sorted(maps.Keys(known)), keyHealth))
	}
	if r.Key() == keyVersion || r.Operator() == selection.GreaterThan || r.Operator() == selection.LessThan {
		return nil
	}

	for _, value := range r.ValuesUnsorted() {
		if !slices.Contains(values, value) {
			return model.Errorf(model.CodeNotFound, "no cluster matches %s=%s", r.Key(), value).
				WithHint(listHint).Suggest(value, slices.Compact(slices.Sorted(slices.Values(values))))
		}
	}
	return nil
}

func valuesOf(c *model.Cluster) labels.Set {
	own := labels.Set{keyName: c.Name, keyTeam: c.Team, keyClass: c.Spec.Class, keyVersion: strconv.Itoa(c.Spec.Version)}
	values := labels.Merge(c.Labels, own)
	if c.Team == "" {
		delete(values, keyTeam)
	}
	if c.Spec.Class == "" {
		delete(values, keyClass)
	}
	return values
}

func matches(all labels.Requirements, values labels.Set) bool {
	return !slices.ContainsFunc(all, func(r labels.Requirement) bool { return !r.Matches(values) })
}
