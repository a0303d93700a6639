package daemon

import (
	"os"
	"strings"
)

// clearPostgresEnvironment removes PostgreSQL's variables, such as PGPASSWORD and PGOPTIONS, from the environment.
// They would override parts of the daemon's connection settings. pgx reads them from the process, with no way to opt
// out.
func clearPostgresEnvironment() error {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "PG") || strings.HasPrefix(name, "PGCTL_") {
			continue
		}
		if err := os.Unsetenv(name); err != nil {
			return err
		}
	}
	return nil
}
