package daemon

import (
	"maps"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/peer"
)

// A method that any host may call is open to whoever has broken into one host, so each change here deserves a review.
func TestWhoMayCallPeerMethods(t *testing.T) {
	want := map[peer.Callers][]string{
		peer.AnyHost: {
			"changes.scan", "check-ports", "clients.read", "confirm-successor", "disk-faults",
			"failsafe", "handover", "host-certificate-root", "index", "instance-certificate", "invite", "keyring",
			"last-contact", "live", "load.current", "load.read", "named-secret", "named-secret.revision", "passwords",
			"pause-poolers", "poolers.read",
			"postgres-certificate", "probe", "refresh", "renew", "served-certificate", "serves-writes", "source", "status",
			"teams.use", "transfer", "view", "voter-change",
		},
		peer.ServersOnly: {
			"advice.facts", "applications.facts", "applications.inventory-page", "applications.lost",
			"applications.preview", "applications.query", "applications.recreate",
			"changes.sessions", "check-hosts", "check-link", "checkpoint", "confirm-target", "doctor-try",
			"initdb-options", "inspect-source", "installation",
			"instance-stopped", "leftovers.list", "leftovers.remove", "logs.read", "maintenance", "mark-repository",
			"parameters", "plan-request", "predict-losses",
			"preflight-address", "preflight-member", "preflight-recover", "preflight-rehearse", "preview-online-upgrade",
			"preview-parameters", "prewarm.list", "prewarm.load", "probe-address",
			"probe-source", "profile", "reconcile", "reload", "request", "restore-build", "restore-room",
			"resume-replay", "secret-keys", "unlogged-tables", "upgrade-probe",
		},
	}

	d := &daemon{features: apitest.On(t, nil).Features()}
	d.config.Cluster.Server = true
	methods := d.peerMethods()

	got := map[peer.Callers][]string{}
	for _, name := range slices.Sorted(maps.Keys(methods)) {
		callers := methods[name].Callers
		got[callers] = append(got[callers], name)
	}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the methods by their callers are\n%v, want\n%v", got, want)
	}
}
