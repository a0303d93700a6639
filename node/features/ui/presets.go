package ui

import (
	"errors"
	"fmt"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model/settings"
)

// A sizePreset is a choice of resources per instance in the console's form. The quantities are those of a manifest.
type sizePreset struct {
	Name    string `json:"name"`
	CPU     string `json:"cpu"`
	Memory  string `json:"memory"`
	Volume  string `json:"volume,omitempty"`
	Default bool   `json:"default,omitempty"` // selected for a new cluster
}

// A rangePreset is a named set of networks that the console's form can add to spec.allowedSourceRanges.
type rangePreset struct {
	Name    string   `json:"name"`
	Ranges  []string `json:"ranges"`
	Default bool     `json:"default,omitempty"` // selected for a new cluster
}

// declaredSettings returns the presets of the console's form. They only fill in fields, and restrict nothing.
func declaredSettings() []settings.Declaration {
	return []settings.Declaration{
		settings.Key[[]sizePreset]{
			Name: "console.sizes", Check: checkPresets[sizePreset],
			Doc: "Sizes in the form of the console: a list of name, cpu, memory, volume and default",
		},
		settings.Key[[]rangePreset]{
			Name: "console.source_ranges", Check: checkPresets[rangePreset],
			Doc: "Networks in the form of the console: a list of name, ranges and default",
		},
	}
}

type preset interface {
	name() string
	check() error
}

func checkPresets[P preset](presets []P) error {
	seen := map[string]bool{}
	for _, p := range presets {
		if p.name() == "" || seen[p.name()] {
			return errors.New("each preset needs a name of its own")
		}
		seen[p.name()] = true
		if err := p.check(); err != nil {
			return fmt.Errorf("preset %.40q: %w", p.name(), err)
		}
	}
	return nil
}

func (p sizePreset) name() string { return p.Name }

// check has the manifest parser judge the quantities, so that a preset cannot yield an invalid form.
func (p sizePreset) check() error {
	volume := "null"
	if p.Volume != "" {
		volume = fmt.Sprintf("{size: %q}", p.Volume)
	}
	text := fmt.Appendf(nil, `{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: preset}, spec: {
		numberOfInstances: 1, postgresql: {version: "17"}, resources: {limits: {cpu: %q, memory: %q}}, volume: %s}}`,
		p.CPU, p.Memory, volume)

	_, err := manifest.Parse("preset", text, manifest.Options{})
	if problems, ok := errors.AsType[manifest.Problems](err); ok {
		return errors.New(problems[0].Cause.Error())
	}
	return err
}

func (p rangePreset) name() string { return p.Name }

func (p rangePreset) check() error {
	if len(p.Ranges) == 0 {
		return errors.New("has no ranges")
	}
	return manifest.CheckNetworks(p.Ranges) // the console compares the text with that in manifests
}
