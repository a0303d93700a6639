package logins

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/pamoauth"
	"github.com/pgctl/pgctl/postgres/config"
)

// showGeneratedRules names the generated rules of pg_hba.conf where a cluster's first own ones replace them.
func showGeneratedRules(p *feature.Plan) (warnings []string) {
	at := slices.IndexFunc(p.Changes, func(c manifest.Change) bool { return c.Path == "spec.patroni.pg_hba" })
	if at < 0 || p.Current == nil || len(p.Current.Spec.HBA) > 0 {
		return nil
	}

	rules, _ := config.Settings{SourceRanges: p.Current.Spec.SourceRanges}.Admission() // the ranges have been parsed
	var lines []string
	for _, rule := range rules {
		lines = append(lines, rule.String())
	}
	others := "those for the cluster's hosts"
	if pamoauth.ConfigFrom(p.State.SettingValue).Enabled() {
		others += " and for logins with a token"
	}

	p.Changes[at].Reason = "this replaces the generated rules " + strings.Join(lines, "; ") + "; and " + others +
		". To add rules, use " + model.AddedHBAField
	return nil
}
