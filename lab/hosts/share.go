package hosts

import (
	"context"
	"fmt"
)

// Repository is the path, on every host, of a directory for backups on the shared storage.
const Repository = SharedMount + "/pgctl"

// parkedShare is a second mount of the shared storage, from which a host can mount it again.
const parkedShare = "/run/lab-share"

// UnmountShare unmounts SharedMount on h, until MountShare or the next boot. If withDirectory is set, an empty
// Repository with mode 1777 appears beneath it, on the host's root disk. It fails if the share is not mounted.
func (l *Lab) UnmountShare(ctx context.Context, h Host, withDirectory bool) error {
	// A bind mount of / alone shows what lies beneath the share, which must be in place before the share goes.
	const script = `mkdir -p /run/lab-root ` + parkedShare + `
mountpoint -q ` + parkedShare + ` || mount --bind ` + SharedMount + ` ` + parkedShare + `
unshare --mount sh -ec '
	mount --bind / /run/lab-root
	rm -rf /run/lab-root` + Repository + `
	if $0; then install -d -m 1777 /run/lab-root` + Repository + `; fi' %t
umount --lazy ` + SharedMount
	return l.shell(ctx, h, fmt.Sprintf(script, withDirectory))
}

// MountShare undoes UnmountShare, if necessary. It fails if h is not running.
func (l *Lab) MountShare(ctx context.Context, h Host) error {
	return l.shell(ctx, h, "mountpoint -q "+SharedMount+" || mount --bind "+parkedShare+" "+SharedMount)
}

func (l *Lab) shell(ctx context.Context, h Host, script string) error {
	if out, err := l.Exec(ctx, h, "sh", "-ec", script); err != nil {
		return fmt.Errorf("%s: %w: %s", h.Name, err, out)
	}
	return nil
}
