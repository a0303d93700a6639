package process

import "testing"

func TestIsDataDir(t *testing.T) {
	const dir = "/var/lib/pgctl/volumes/shop-0/pgctl/instances/shop-0/aaaaaaaa/pgdata"
	for cwd, want := range map[string]bool{
		dir: true, dir + " (deleted)": true,
		"/pgctl/instances/shop-0/aaaaaaaa/pgdata": true, // after umount --lazy
		"/pgctl/instances/shop-0/bbbbbbbb/pgdata": false,
		"/other/instances/shop-0/aaaaaaaa/pgdata": false,
		"/pgdata": false,
	} {
		if got := isDataDir(cwd, dir); got != want {
			t.Errorf("isDataDir(%q) = %v, want %v", cwd, got, want)
		}
	}
}
