package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// OutputPlugins is the parameter that lists the permitted output plugins of logical decoding. It was added in minor
// releases, with a default that excludes all plugins of third parties. A manifest may set it for any release, so that
// it is in place when such a release first starts.
const OutputPlugins = "output_plugin_libraries"

// lastWithoutOutputPlugins holds, by major version, the last minor release that is known to lack OutputPlugins.
var lastWithoutOutputPlugins = map[int]int{15: 18, 16: 14, 17: 10, 18: 4}

// RestrictsOutputPlugins reports whether a release has OutputPlugins. version starts like "15.18". One that does not
// is assumed to have it.
func RestrictsOutputPlugins(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	last, listed := lastWithoutOutputPlugins[major]
	return err != nil || !listed || minor > last
}

// PermittedOutputPlugins returns the plugins that the user's parameters permit in a release with OutputPlugins.
func PermittedOutputPlugins(parameters map[string]string) []string {
	if _, declared := WithoutOutputPlugins(parameters); !declared {
		return []string{"pgoutput", "test_decoding"}
	}
	isSeparator := func(r rune) bool { return strings.ContainsRune(`, "`, r) }
	return strings.FieldsFunc(Value(parameters, OutputPlugins), isSeparator)
}

// ForRelease returns parameters without OutputPlugins if the release lacks it, and would therefore not start.
func ForRelease(version string, parameters map[string]string) map[string]string {
	if !RestrictsOutputPlugins(version) {
		parameters, _ = WithoutOutputPlugins(parameters)
	}
	return parameters
}

// WithoutOutputPlugins returns parameters without OutputPlugins, and whether it was there. It does not modify them.
func WithoutOutputPlugins(parameters map[string]string) (rest map[string]string, declared bool) {
	isIt := func(name string) bool { return strings.EqualFold(name, OutputPlugins) }
	if !slices.ContainsFunc(slices.Collect(maps.Keys(parameters)), isIt) {
		return parameters, false
	}
	rest = maps.Clone(parameters)
	maps.DeleteFunc(rest, func(name, _ string) bool { return isIt(name) })
	return rest, true
}
