package manifest

import (
	"errors"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// env translates the Spilo variables that configure backups, and refuses those about archiving, backups or cloning
// that have no equivalent. Other variables only cause a warning.
func (r *reader) env(p *element) {
	ignored := false
	for _, entry := range r.list(p) {
		name := r.member(entry, "name")
		if name == nil || name.node.Kind != yaml.ScalarNode {
			ignored = true
			continue
		}

		translated, err := r.backupVariable(name.node.Value, entry)
		switch {
		case err != nil:
			r.invalid(name, "%s %v", name.node.Value, err)
		case translated:
		case isBackupVariable(name.node.Value):
			r.problem(name, model.Errorf(model.CodeRefused, "%s is not supported yet", truncate(name.node.Value)).
				WithHint("pgctl would not set up archiving or backups from it; remove the variable to continue"))
		default:
			ignored = true
		}
	}

	if ignored {
		r.warn(p, "has no effect: pgctl does not use Spilo")
	}
}

func isBackupVariable(name string) bool {
	for _, prefix := range []string{"WAL", "AWS_", "USE_WALG", "BACKUP_", "CLONE_", "STANDBY_"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// member returns the value at a path of keys below p, or nil.
func (r *reader) member(p *element, keys ...string) *element {
	if len(keys) == 0 {
		return p
	}
	key := keys[0]
	rest := keys[1:]
	if p.node.Kind == yaml.MappingNode {
		for _, child := range r.mapping(p) {
			if child.name == key {
				return r.member(child, rest...)
			}
		}
	}
	return nil
}

// backupVariable stores a variable in r.envBackup, and reports whether it is one that pgctl translates.
func (r *reader) backupVariable(name string, entry *element) (translated bool, err error) {
	text := func(keys ...string) string {
		if p := r.member(entry, keys...); p != nil {
			return p.node.Value
		}
		return ""
	}

	b := &r.envBackup
	value := text("value")
	switch name {
	case "WAL_S3_BUCKET":
		b.Repository.URL = "s3://" + value + "/pgctl" // Spilo uses the prefix spilo
		return true, checkRepositoryURL(b.Repository.URL)
	case "AWS_ENDPOINT":
		b.Repository.Endpoint = value
		return true, checkEndpoint(value)
	case "AWS_REGION":
		b.Repository.Region = value
		return true, checkPlainName(value)
	case "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY":
		secret := text("valueFrom", "secretKeyRef", "name")
		earlier := b.Repository.CredentialsSecret
		if text("valueFrom", "secretKeyRef", "key") != name || (earlier != "" && earlier != secret) {
			return true, errors.New("must come from the key of that name in one secret (valueFrom.secretKeyRef)")
		}
		b.Repository.CredentialsSecret = secret
		return true, checkPlainName(secret)
	case "BACKUP_SCHEDULE":
		b.Schedule = value
		return true, checkSchedule(value)
	case "BACKUP_NUM_TO_RETAIN":
		b.Keep, err = strconv.Atoi(value)
		if err != nil || b.Keep < 1 || b.Keep > maxKeep {
			return true, errors.New("must be a number from 1 to " + strconv.Itoa(maxKeep))
		}
		return true, nil
	}

	// These select behavior that is automatic in pgctl.
	return name == "AWS_S3_FORCE_PATH_STYLE" || name == "USE_WALG_BACKUP" || name == "USE_WALG_RESTORE", nil
}

// applyEnvBackup makes the translated variables the cluster's backup configuration.
func (r *reader) applyEnvBackup() {
	switch {
	case r.envBackup == model.Backup{}:
	case r.cluster.Spec.Backup != model.Backup{}:
		r.invalid(r.at("spec.env"), "configures backups, as does spec.pgctl.backup; use only one of them")
	default:
		r.cluster.Spec.Backup = r.envBackup
	}
}
