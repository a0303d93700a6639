package gitsync

import (
	"strings"

	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/node/features/operatorconfig"
)

// Validation is the result of [Validate] for one file.
type Validation struct {
	File     string   `json:"file"`
	Errors   []string `json:"errors,omitempty"` // each begins with the file's name
	Warnings []string `json:"warnings,omitempty"`
}

// Validate runs the checks of a synchronization that need no daemon. It fails only if the files declare too many
// objects; the errors of each are in its Validation.
func Validate(files []fetch.File, declared settings.Registry) ([]Validation, error) {
	all, err := Inspect(files)
	results := []Validation{}
	for _, d := range all {
		result := Validation{File: d.Path, Warnings: d.Warnings}
		switch {
		case d.IsEmpty():
			result.Warnings = append(result.Warnings, "has no object that concerns pgctl")
		case d.Secrets:
			result.Warnings = append(result.Warnings, "has a Secret, which pgctl apply stores but pgctl manifest git refuses")
		}

		if d.Err != nil {
			result.Errors = strings.Split(d.Err.Error(), "\n")
		} else if d.Settings {
			warnings, err := operatorconfig.Check(declared, d.Data)
			result.Warnings = append(result.Warnings, warnings...)
			if err != nil {
				result.Errors = strings.Split(d.Path+": "+strings.ReplaceAll(err.Error(), "\n", "\n"+d.Path+": "), "\n")
			}
		}
		results = append(results, result)
	}
	return results, err
}
