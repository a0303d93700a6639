package backend

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	pgconfig "github.com/pgctl/pgctl/provision/postgres/config"
)

// checkTested refuses to give a cluster a major version that is newer than the tested ones, unless the installation
// allows it. A cluster that has such a version can still be changed after the permission is withdrawn.
func checkTested(lookup settings.Lookup, current, wanted *model.Cluster) error {
	version := wanted.Spec.Version
	if version <= pgconfig.NewestMajor || current != nil && current.Spec.Version == version ||
		settings.AllowUntestedMajors.Get(lookup) {
		return nil
	}
	return model.Errorf(model.CodeRefused, "PostgreSQL %d is newer than %d, the newest version that pgctl was tested with",
		version, pgconfig.NewestMajor).At("spec.postgresql.version").
		WithHint("upgrade pgctl, or have an admin run pgctl settings set %s true", settings.AllowUntestedMajors.Name)
}
