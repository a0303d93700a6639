package instance

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/roles"
)

// auditInterval is the time between the more expensive checks while there is evidence of a change.
const auditInterval = 5 * time.Second

// What the built-in reconcilers and monitors need.
var (
	needAlways   = ha.Need{Subject: ha.Untraced}
	needCatalogs = ha.Need{Subject: ha.Catalogs, Within: auditInterval}
	needSlots    = ha.Need{Subject: ha.Untraced, Within: slotInterval}
	needMinutely = ha.Need{Subject: ha.Untraced, Within: ha.AuditInterval}
)

// isDue reports whether a fact that was last read at readAt, or never if that is 0, is to be read now.
func (e env) isDue(need ha.Need, evidence ha.Evidence, readAt time.Duration) bool {
	return e.timetable.IsDue(need, evidence, readAt, e.now())
}

// rolesVersion reads the version of the roles and databases at most once for all reconcilers of a task. They compare
// after they have obtained it, so one that is older only causes another comparison. It is safe for concurrent use.
type rolesVersion struct {
	read func(context.Context) (roles.Version, error)

	mu      sync.Mutex
	current roles.Version // zero until it is read
}

// expire is called when a task begins.
func (v *rolesVersion) expire() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.current = roles.Version{}
}

func (v *rolesVersion) get(ctx context.Context) (roles.Version, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current != (roles.Version{}) {
		return v.current, nil
	}

	version, err := v.read(ctx)
	if err == nil {
		v.current = version
	}
	return version, err
}
