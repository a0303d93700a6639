package fsm

import "github.com/hashicorp/go-memdb"

// Topic names a part of the state that can be watched with Store.Wait.
type Topic string

// Global topics. See also ClusterTopic and HostTopic.
const (
	Everything    Topic = "*"        // every entry, even one that changed nothing
	HostsTopic    Topic = "hosts"    // a host was registered, updated or removed
	ClustersTopic Topic = "clusters" // a cluster was created, updated, deleted or purged
	SettingsTopic Topic = "settings"
	EventsTopic   Topic = "events"
	SecretsTopic  Topic = "secrets"  // a NamedSecret was stored or deleted
	TeamsTopic    Topic = "teams"    // the members of a team, or a PostgresTeam
	GitTopic      Topic = "git"      // a git source or its status
	KeyringTopic  Topic = "keyring"  // gossip keys
	WebhooksTopic Topic = "webhooks" // UpdateWebhook was applied
	RevertsTopic  Topic = "reverts"  // a revert of the store was recorded or dismissed
	KitTopic      Topic = "kit"      // SetKit was applied

	ClassesTopic       Topic = "classes"       // a class was stored or deleted
	FleetRolloutsTopic Topic = "fleetrollouts" // PutFleetRollout was applied

	CertificatesTopic Topic = "certificates" // a certificate was revoked
	BackupsTopic      Topic = "backups"      // SetBackups was applied
	HistoryTopic      Topic = "history"      // an earlier series of a cluster was added, changed or removed
	RepositoriesTopic Topic = "repositories" // the identity of a repository changed
	VirtualIPsTopic   Topic = "vips"         // a pool or the virtual IPs of a cluster changed

	// OperationsTopic changes when an operation is created, or gets another phase, instance or wait. Steps and progress
	// change no topic.
	OperationsTopic Topic = "operations"

	topicGone     Topic = "gone"     // a topic was deleted
	topicRestored Topic = "restored" // a snapshot was restored, which changes every topic
)

// ClusterTopic returns the topic for a cluster's spec, leadership, instances, secrets and events.
func ClusterTopic(name string) Topic { return Topic("cluster/" + name) }

// HostTopic returns the topic for everything that a host's agent acts on: the host, its instances and their
// clusters, excluding events.
func HostTopic(name string) Topic { return Topic("host/" + name) }

// topicChange records the index at which a topic last changed.
type topicChange struct {
	Topic Topic  `json:"topic"`
	Index uint64 `json:"index"`
}

var topicsTable = newTable("touches", func(t *topicChange) string { return string(t.Topic) })

// Changed returns the index at which topic last changed. For an unknown or deleted topic it returns the index
// at which any topic was last deleted.
func (s *State) Changed(topic Topic) uint64 {
	if topic == Everything {
		return s.index
	}

	at := uint64(0)
	if row := get[topicChange](s.txn, topicsTable, string(topic)); row != nil {
		at = row.Index
	} else if gone := get[topicChange](s.txn, topicsTable, string(topicGone)); gone != nil {
		at = gone.Index
	}
	return max(at, s.RestoredAt())
}

// RestoredAt returns the index at which the state last went back in time, by the restore of a snapshot, a recovery of
// the Raft group or a revert, or 0. A cluster or secret whose revision is no later may lack changes.
func (s *State) RestoredAt() uint64 {
	restored, _ := value[topicChange](s.txn, topicsTable, string(topicRestored))
	return restored.Index
}

// Superseded returns a channel that is closed when the machine publishes a later state.
func (s *State) Superseded() <-chan struct{} { return s.next }

// Replaced returns a channel that is closed when a snapshot replaces all that the machine has.
func (s *State) Replaced() <-chan struct{} { return s.replaced }

// Watch adds to set the channels that are closed when topic changes.
func (s *State) Watch(topic Topic, set memdb.WatchSet) {
	if topic == Everything {
		set.Add(s.next)
		return
	}
	set.Add(s.replaced)
	for _, t := range []Topic{topic, topicRestored} {
		if changed, _, err := s.txn.FirstWatch(topicsTable.name, "id", string(t)); err == nil {
			set.Add(changed)
		}
	}
}
