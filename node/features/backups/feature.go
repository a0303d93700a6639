package backups

import (
	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that archives, backs up and restores clusters. If offline is true, plans do not test new S3
// repositories.
func New(env feature.Env, offline bool, drops DropsFunc, sizes *Sizes, markers *Markers) feature.Feature {
	place := relay.Place{
		Socket: env.Config.RelaySocket(), Grants: env.Config.GrantsDir(), Fallback: env.Config.PostgresUser,
	}
	agent := &Agent{
		Host:        env.Config.Name,
		Address:     env.Config.Address,
		Store:       env.Store,
		Node:        env.Node,
		Secrets:     env.Secrets,
		Lender:      NewLender(place),
		Markers:     markers,
		Sizes:       sizes,
		Passwords:   env.Postgres.Passwords,
		Locate:      env.Postgres.LocateWithPrograms,
		Credential:  env.Postgres.Credential,
		RecordEvent: env.RecordEvent,
		Log:         env.Log,
		Clock:       env.Clock,
	}
	drainer := NewDrainer(agent, env.Postgres.Outboxes)
	windows := &WindowKeeper{Agent: agent, LiveStatus: env.LiveStatus, RuntimeDir: env.Config.RuntimeDir()}
	scheduler := Scheduler{Store: env.Store, LiveStatus: env.LiveStatus}
	replacer := &Replacer{Store: env.Store, Peers: env.Peers, LiveStatus: env.LiveStatus, Clock: env.Clock}
	builder := &Builder{Agent: agent, NewBuild: env.Postgres.NewBuild, TLS: env.Postgres.TLS}
	objects := &objectRestorer{Agent: agent, liveStatus: env.LiveStatus, drops: drops}
	witness := NewWitness(agent)
	rules := &ruleKeeper{Agent: agent, conflicts: map[service.Key]model.RuleConflict{}}
	clones := &LiveClones{Store: env.Store}

	return feature.Feature{
		Routes:         routes(env.Store, env.Peers, env.LiveStatus),
		InstanceRoutes: []forward.Route{agent.scriptRoute()},
		Methods: map[string]peer.Method{
			MethodStopped: peer.Handle(peer.ServersOnly, agent.ServeStopped),
			methodRoom:    peer.Handle(peer.ServersOnly, agent.serveRoom),
			methodBuild:   peer.Handle(peer.ServersOnly, builder.serveStatus),
		},
		HostControllers: []service.Controller{
			agent.WorkController(),
			objects.controller(),
			agent.AccessController(),
			agent.IssuerController(),
			agent.ExpiryController(),
			builder.Controller(),
			builder.EndController(),
			agent.ReadBackController(),
			drainer.Controller(),
			windows.Controller(),
			witness.Controller(),
			rules.controller(),
		},
		EarlyControllers: []service.Controller{agent.Lender.Controller()},
		LeaderControllers: []service.Controller{
			scheduler.Controller(),
			verdictController(env.Store),
			agent.PurgedExpiryController(),
			replacer.Controller(),
		},
		Details:      []feature.DetailsFunc{windows.addDetails, rules.addDetails},
		ConfigInputs: []feature.ChangedFunc{clones.Changed},
		Planner:      planner(env.Clock, offline),
		Operations: operations.Kinds{
			model.OpBackup:        {Cancel: Cancel},
			model.OpDrill:         {Cancel: Cancel},
			model.OpDump:          {Cancel: Cancel},
			model.OpDeleteBackup:  {Cancel: Cancel},
			model.OpRestore:       {Track: TrackRestore, Cancel: CancelRestore},
			model.OpClone:         {Track: TrackClone, Cancel: CancelClone},
			model.OpRestoreObject: {Track: TrackObject, Cancel: operations.Withdraw},
		},
		Settings: declaredSettings(),
		Secrets:  secrets.Checks{Clusters: SecretUses, Installation: SettingUses, Loss: SecretLoss},
		Hooks: feature.Hooks{Instance: instance.Hooks{
			PrepareRestore:   agent.Restore,
			PrepareRebuild:   agent.Rebuild,
			OnUnarchived:     drainer.Wake,
			Archived:         witness.Archived,
			CloneAddresses:   clones.Addresses,
			SourceRepository: agent.OriginAccess,
			SourceSpec:       func(c *model.Cluster) model.ClusterSpec { return sourceSpec(env.Store.State(), c) },
			SourceGroups: func(c *model.Cluster) []uint32 {
				return OriginGroups(env.Store.State(), c, env.Config.PostgresUser)
			},
		}},
		Health: []health.Rules{healthRules()},
	}
}

func planner(c clock.Clock, offline bool) feature.Planner {
	p := feature.Planner{
		Prepare:     []feature.Step{planData, checkInstanceRuns, checkPromotion, prepareWorkers, warnOfPasswords},
		Verify:      []feature.Step{checkKeys, planMove},
		Review:      []feature.ReviewFunc{reviewWAL, reviewLastWAL},
		BeforeStore: []feature.StoreFunc{flushBeforeLeaving},
	}
	if !offline {
		p.Verify = append(p.Verify, (&Prober{Clock: c}).Check, warnOfBucketRules)
	}
	return p
}

func (k *WindowKeeper) addDetails(i model.Instance, _ bool, details *model.InstanceDetails) {
	details.Repository = k.Status(i, model.FirstRepository)
	details.SecondRepository = k.Status(i, model.SecondRepository)
}
