package wait

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Pruned waits until the files of the series that [client.Client.PruneBackups] has returned are deleted. It fails with
// model.CodeInternal as soon as an attempt to delete them has failed.
func (w Waiter) Pruned(ctx context.Context, name string, pruned api.BackupSeriesList) error {
	remains := func(s api.BackupSeries) bool {
		return s.Expiry != nil && slices.ContainsFunc(pruned.Series, func(p api.BackupSeries) bool {
			return p.Cluster == s.Cluster && p.UID == s.UID && p.Ended.Equal(s.Ended)
		})
	}

	return w.Until(ctx, name, pruned.Index, func(ctx context.Context) (bool, string, error) {
		all, err := w.Client.EarlierSeries(ctx, client.ReadOptions{Consistent: true})
		at := slices.IndexFunc(all.Series, remains)
		if at < 0 {
			return err == nil, "", err
		}

		s := all.Series[at]
		if s.Expiry.Error != "" {
			return false, "", model.Errorf(model.CodeInternal, "failed to delete the backups: %s", s.Expiry.Error).
				WithHint("the deletion is retried; if the repository is gone, use --forget")
		}
		return false, "deleting the backups from " + s.Repository.URL, nil
	})
}

// SetAside waits for the request of [client.Client.SetAside] that has the given store index. It fails with
// model.CodeInternal as soon as an attempt has failed.
func (w Waiter) SetAside(ctx context.Context, name string, index uint64) error {
	return w.Until(ctx, name, index, func(ctx context.Context) (bool, string, error) {
		all, err := w.Client.Backups(ctx, name, client.ReadOptions{Consistent: true})
		request := all.SetAside
		if request == nil && all.SecondRepository != nil {
			request = all.SecondRepository.SetAside
		}

		switch {
		case request == nil:
			return err == nil, "", err
		case request.Error != "":
			return false, "", model.Errorf(model.CodeInternal, "failed to set the files aside: %s", request.Error).
				WithHint("pgctl keeps trying; see pgctl status %s", name)
		}
		return false, "waiting for the host of the primary to move the files", nil
	})
}
