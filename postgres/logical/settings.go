package logical

import (
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/session"
)

// settings reads those of the server in a session of its own, since that of c overrides some.
func (c *client) settings(ctx context.Context) (compare.Settings, error) {
	conn, err := c.server.Login.ConnectWith(ctx, c.server.Addresses[0], c.database, session.Unchanged(application))
	if err != nil {
		return compare.Settings{}, err
	}
	defer conn.Close(ctx)

	settings, err := compare.ReadSettings(ctx, conn)
	return settings, c.wrap(err)
}

// compareSettings returns the differences in the settings that change behavior. In a mirror, every value of ALTER
// SYSTEM counts too, since only the manifest reaches both sides.
func (l Link) compareSettings(ctx context.Context, servers pair) ([]model.Difference, error) {
	from, err := servers.from.settings(ctx)
	if err != nil {
		return nil, err
	}
	to, err := servers.to.settings(ctx)
	if err != nil {
		return nil, err
	}

	all := from.Differences(to, func(s compare.Setting) bool {
		if s.Name == cronWorkers && !l.Mirror { // it may have to differ; see cronHazard
			return false
		}
		return (s.Class == compare.Behavior && !s.BelongsTo(l.SkipExtensions)) ||
			(l.Mirror && from.ByName[s.Name].AlterSystem)
	})
	return slices.DeleteFunc(all, func(d model.Difference) bool {
		return d.Kind == compare.KindLibrary && IsLibraryOf(d.Object, l.SkipExtensions)
	}), nil
}

// IsLibraryOf reports whether a library is named after one of the extensions, like pg_partman_bgw or postgis-3.
func IsLibraryOf(library string, extensions []string) bool {
	return slices.ContainsFunc(extensions, func(name string) bool {
		return library == name || strings.HasPrefix(library, name+"_") || strings.HasPrefix(library, name+"-")
	})
}
