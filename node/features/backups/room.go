package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// methodRoom is the peer RPC that Agent.serveRoom answers.
const methodRoom = "restore-room"

// roomTimeout exceeds the time for which a host counts its files.
const roomTimeout = 7 * time.Second

// roomQuestion asks whether a backup of Size bytes can be restored beside an instance.
type roomQuestion struct {
	Instance model.Instance `json:"instance"`
	Size     int64          `json:"size"`
}

// room is the answer to a roomQuestion, in bytes.
type room struct {
	Need      int64 `json:"need"`
	Available int64 `json:"available"`
	// CopiesAll is true without reflinks, so that a second copy is written in full.
	CopiesAll bool `json:"copiesAll,omitempty"`
}

func (a *Agent) serveRoom(_ context.Context, _ string, q roomQuestion) (r room, err error) {
	pg, _, err := a.locate(q.Instance)
	if err != nil {
		return r, err
	}
	r.CopiesAll = !pg.Files().CanReflink(pg.PGData())
	r.Need, r.Available, err = pg.RoomForCopy(q.Size)
	return r, err
}

// place is an instance, beside which a restore may build its successor.
type place struct {
	model.Instance
	room
	answered bool   // its host has measured the room
	hold     string // why its data must not be given up, or empty
	// acknowledges is true for a standby that is in the sync rule, and streams.
	acknowledges bool
	dataCenter   string
}

func (p place) hasRoom() bool { return p.answered && p.Need <= p.Available }

func (p place) isFull() bool { return p.answered && !p.hasRoom() }

func (p place) describeRoom() string {
	return fmt.Sprintf("%s has %s for jobs and needs %s",
		p.Host, model.FormatBytes(p.Available), model.FormatBytes(p.Need))
}

// restoreSite is what decides where the data of a restore in place is built.
type restoreSite struct {
	cluster *model.Cluster
	target  model.Clone
	places  []place // best first for the next primary
	primary model.Instance
	serving bool // the primary is open
	// keepsAll is true if the restore has no target, and goes on to the commits that are made meanwhile.
	keepsAll bool

	size, currentSize int64 // in bytes, of the backup to restore and of the latest one
}

// layout is the decision on a restoreSite.
type layout struct {
	builds  []model.Build  // without incarnations; see model.PendingRestore
	vacated model.Instance // the standby whose files the first build takes over, if any
}

// measureSite asks the hosts of a cluster for their room.
func (h handlers) measureSite(
	ctx context.Context, state *fsm.State, c *model.Cluster, origin *model.Origin,
) restoreSite {
	live := h.liveStatus(c.Name)
	s := restoreSite{cluster: c, target: origin.Clone}
	s.serving = isRunning(c) && hasOpenPrimary(live)
	s.keepsAll = followsArchive(state, origin)
	s.primary, _ = state.Primary(c.Name)
	s.size = plannedBackup(state, origin).Size
	s.currentSize = s.size
	if all := c.Repository(model.FirstRepository).State.Backups; len(all) > 0 {
		s.currentSize = all[len(all)-1].Size
	}

	leadership, _ := state.Leadership(c.Name)
	instances := slices.Collect(state.Instances(c.Name))
	for _, i := range instances {
		if i.Desired != model.DesiredRemoved {
			host, _ := state.Host(i.Host)
			streams := func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation && l.Current().Streaming }
			s.places = append(s.places, place{
				Instance:     i,
				hold:         i.HoldReason(instances),
				acknowledges: leadership.Rule.HasStandby(i.Incarnation) && !i.Reinit && slices.ContainsFunc(live, streams),
				dataCenter:   host.DataCenter,
			})
		}
	}
	slices.SortStableFunc(s.places, func(a, b place) int { return cmp.Compare(s.rank(a), s.rank(b)) })

	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	service.Each(s.places, func(n int, p place) {
		isUnreachable := func(l api.LiveStatus) bool { return l.Instance == p.Name && l.State == api.StateUnreachable }
		if slices.ContainsFunc(live, isUnreachable) {
			return
		}
		answer, err := askHost[room](ctx, h.peers, state, p.Host, methodRoom, roomQuestion{p.Instance, s.size})
		s.places[n].room = answer
		s.places[n].answered = err == nil
	})
	return s
}

// plannedBackup returns the backup that was chosen for origin, or the zero value.
func plannedBackup(state *fsm.State, origin *model.Origin) model.BaseBackup {
	for _, b := range sourcesOf(state, origin)[0].Backups {
		if b.ID == origin.Backup {
			return b
		}
	}
	return model.BaseBackup{}
}

// rank orders the places for the next primary. It stays on its host if it can.
func (s restoreSite) rank(p place) int {
	switch tags := s.cluster.Spec.Tags[p.Name]; {
	case p.Name == s.primary.Name:
		return 0
	case !tags.PromotableAndSync():
		return 2
	}
	return 1
}

// layOut returns CodeRefused if the restore is bound to fail for lack of room, or to leave the cluster closed.
func (s restoreSite) layOut(useStandby bool) (l layout, err error) {
	if rewriting, ok := s.rewriteByDefault(); ok && !useStandby {
		return rewriting, nil
	}

	for _, p := range s.places {
		if p.hasRoom() {
			l.builds = append(l.builds, model.Build{Instance: p.Name, Host: p.Host})
		}
	}

	switch anyFull := slices.ContainsFunc(s.places, place.isFull); {
	case useStandby:
		l.vacated, err = s.standbyToVacate()
		l.builds = []model.Build{{Instance: l.vacated.Name, Host: l.vacated.Host}}
		return l, err
	case anyFull && len(l.builds) == 0:
		return l, s.noRoomError()
	case len(l.builds) == 0, s.cluster.Status.Restore.Stops(), s.stopsFirst() && !anyFull:
		return layout{}, nil
	case s.cluster.Spec.Durability.Strict && lacksStandbys(&s.cluster.Spec, l.builds):
		return l, model.Errorf(model.CodeRefused, "the restored cluster could not commit, because its synchronous mode is "+
			"strict: %s", strings.Join(s.missingStandbys(l), "; ")).WithHint("repair that, or turn the strict mode off")
	}
	return l, nil
}

// leastRewritten is the size in bytes below which a copy takes no longer than a standby needs to leave its cluster.
const leastRewritten = 512 << 20

// rewriteByDefault returns a layout that rewrites the directory of a standby, if that saves writes and weakens no
// commit. So other synchronous standbys must remain, and as many others are built beside their data as the restored
// cluster needs for its first commit.
func (s restoreSite) rewriteByDefault() (l layout, ok bool) {
	spec := &s.cluster.Spec
	// The restore that keeps all commits cannot end without an open primary. So a failover meanwhile must find a
	// successor, and the standbys for that.
	remaining := max(spec.Acks(), 1)
	if s.keepsAll {
		remaining++
	}
	acknowledging := 0
	for _, p := range s.places {
		if p.acknowledges {
			acknowledging++
		}
	}
	if s.size < leastRewritten || acknowledging <= remaining || s.whyNoStandbyCanGo() != "" {
		return l, false
	}

	at := slices.IndexFunc(s.places, func(p place) bool {
		return s.canVacate(p) && p.hold == "" && p.CopiesAll && p.acknowledges && spec.Tags[p.Name].PromotableAndSync() &&
			cmp.Or(spec.Placement.PrimaryDataCenter, p.dataCenter) == p.dataCenter
	})
	if at < 0 {
		return l, false
	}

	l.vacated = s.places[at].Instance
	l.builds = []model.Build{{Instance: l.vacated.Name, Host: l.vacated.Host}}
	for n, p := range slices.Backward(s.places) { // the primary's host comes last, since it has the load
		if n != at && p.hasRoom() && !spec.Tags[p.Name].AsyncOnly() && lacksStandbys(spec, l.builds) {
			l.builds = append(l.builds, model.Build{Instance: p.Name, Host: p.Host})
		}
	}
	return l, !lacksStandbys(spec, l.builds)
}

// stopsFirst reports whether the restore had better follow the stop. Without a target it needs all WAL, and the last of
// a primary that is not open is archived only then.
func (s restoreSite) stopsFirst() bool {
	return !isRunning(s.cluster) || (!s.serving && !s.target.HasTarget())
}

func (s restoreSite) noRoomError() error {
	var rooms []string
	for _, p := range s.places {
		if p.isFull() {
			rooms = append(rooms, p.describeRoom())
		}
	}

	hint := fmt.Sprintf("free up space, or restore on other hosts with pgctl clone %s NEW-CLUSTER", s.cluster.Name)
	if standby, err := s.standbyToVacate(); err == nil {
		hint = "add --use-standby to rewrite the data of " + standby.Name + " instead; or " + hint
	}
	return model.Errorf(model.CodeRefused, "not enough disk space to restore %s beside its current data: %s",
		s.cluster.Name, strings.Join(rooms, "; ")).WithHint("nothing was changed; %s", hint)
}

// whyNoStandbyCanGo returns why the data of any standby may still be needed, or "".
func (s restoreSite) whyNoStandbyCanGo() string {
	switch {
	case !s.serving:
		return "the primary is not running, so a standby may have the only copy"
	case len(s.cluster.Status.Data.Unarchived) > 0:
		return "a former primary has WAL that is not archived yet"
	}
	return ""
}

// canVacate reports whether p is a standby whose place is large enough.
func (s restoreSite) canVacate(p place) bool {
	return p.Name != s.primary.Name && p.answered && p.Available+s.currentSize >= max(p.Need, s.size)
}

// standbyToVacate returns a standby whose data the cluster can do without, and whose place is large enough.
func (s restoreSite) standbyToVacate() (model.Instance, error) {
	reason := s.whyNoStandbyCanGo()
	switch {
	case reason != "":
	case s.cluster.Spec.Durability.Strict:
		reason = "the synchronous mode is strict, so the cluster could not commit without it"
	default:
		reason = "no standby is on a reachable host that would then have room"
		for _, p := range s.places {
			if !s.canVacate(p) {
				continue
			}
			if p.hold == "" {
				return p.Instance, nil
			}
			reason = p.Name + " is kept, because " + p.hold
		}
	}
	return model.Instance{}, model.Errorf(model.CodeRefused, "cannot use the place of a standby: %s", reason).
		At("useStandby")
}

// lacksStandbys reports whether the builds, which include the primary, are too few for the sync rule.
func lacksStandbys(spec *model.ClusterSpec, builds []model.Build) bool {
	eligible := 0
	for _, b := range builds {
		if !spec.Tags[b.Instance].AsyncOnly() {
			eligible++
		}
	}
	return len(builds) < spec.Instances && eligible-1 < spec.Durability.Acks(spec.Instances)
}

// firstSteps describes a restore up to the stop of the cluster.
func (s restoreSite) firstSteps(l layout) []string {
	steps := []string{"archive the latest WAL, if there is a primary"}
	if len(l.builds) == 0 {
		return append(steps, "stop all instances; the cluster is down until it has been restored on the same hosts")
	}

	if l.vacated.Name != "" {
		steps = append(steps, fmt.Sprintf("rewrite the data of standby %s on %s, once no commit depends on it; "+
			"it becomes the primary, or is copied again if the restore fails",
			l.vacated.Name, l.vacated.Host))
	}
	var hosts []string
	for _, b := range l.builds {
		hosts = append(hosts, b.Host)
	}
	steps = append(steps, "restore and check the new data on "+strings.Join(hosts, ", ")+
		" while the cluster keeps running; if that fails, it is not stopped")

	if s.keepsAll {
		return append(steps, "stop all instances, and replay their last WAL; if a commit would be lost, start them again")
	}
	return append(steps, "stop all instances for a few seconds; commits made meanwhile leave the live database, "+
		"but are archived and kept for --revert")
}

// warnings describes the redundancy that the restored cluster will lack.
func (s restoreSite) warnings(l layout) []string {
	missing := s.missingStandbys(l)
	if len(l.builds) == 0 || len(missing) == 0 {
		return nil
	}

	text := "run with fewer standbys: "
	if lacksStandbys(&s.cluster.Spec, l.builds) {
		text = "open without synchronous standbys, so that commits are on one disk at first: "
	}
	if s.cluster.Spec.HasFloor() {
		missing = append(missing, s.cluster.Spec.WithoutStandbys())
	}
	return []string{text + strings.Join(missing, "; ")}
}

// missingStandbys says for each instance without a build when it will get its data.
func (s restoreSite) missingStandbys(l layout) (texts []string) {
	for _, p := range s.places {
		switch {
		case slices.ContainsFunc(l.builds, func(b model.Build) bool { return b.Instance == p.Name }):
		case !p.answered:
			texts = append(texts, p.Name+" is copied once "+p.Host+" answers")
		case p.isFull():
			texts = append(texts, p.Name+" is copied once you delete its kept data, since "+p.describeRoom())
		default:
			texts = append(texts, p.Name+" is copied afterwards")
		}
	}
	return texts
}
