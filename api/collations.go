package api

import (
	"github.com/pgctl/pgctl/model"
)

// CollationStatus is the report of an instance whose host has other collation versions than the recorded ones.
type CollationStatus struct {
	Instance string `json:"instance"`
	model.CollationReport
}
