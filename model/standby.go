package model

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Standby makes a new cluster follow a source outside its own instances, either by streaming or from the backups of a
// pgctl cluster. Removing it promotes the cluster.
type Standby struct {
	// Hosts and Ports are comma-separated lists, as in libpq. With several hosts, the one that is a primary is followed.
	Hosts string `json:"hosts,omitempty"`
	Ports string `json:"ports,omitempty"` // one for all hosts or one for each; empty: 5432
	Slot  string `json:"slot,omitempty"`  // physical replication slot on the source; created if it is missing

	// Cluster and UID select a cluster in a backup repository, as in Clone.
	Cluster string `json:"cluster,omitempty"`
	UID     string `json:"uid,omitempty"`
}

// StandbyRole names the secret with the credentials for Standby.Hosts, as in the Postgres Operator: it is the secret
// that a role of this name would have.
const StandbyRole = "standby"

// maxStandbyHosts bounds the time that a search for the source's primary takes.
const maxStandbyHosts = 10

// Enabled reports whether the spec asks for a standby cluster.
func (s Standby) Enabled() bool { return s != Standby{} }

// Streams reports whether the source is a running PostgreSQL, as opposed to a repository.
func (s Standby) Streams() bool { return s.Hosts != "" }

// String describes the source for messages.
func (s Standby) String() string {
	if !s.Streams() {
		return "the backup repository of " + s.Cluster
	}
	addresses, _ := s.Addresses() // validated by Check
	names := make([]string, len(addresses))
	for i, a := range addresses {
		names[i] = a.String()
	}
	return strings.Join(names, ", ")
}

// Address is where a PostgreSQL server listens.
type Address struct {
	Host string
	Port int
}

// String returns HOST:PORT.
func (a Address) String() string {
	if strings.Contains(a.Host, ":") {
		return fmt.Sprintf("[%s]:%d", a.Host, a.Port)
	}
	return fmt.Sprintf("%s:%d", a.Host, a.Port)
}

// maxHostName is not a repeat count in hostName, which would cost every process 250 kB.
const maxHostName = 253

var (
	hostName    = regexp.MustCompile(`^[A-Za-z0-9_][-_.A-Za-z0-9]*$`)
	slotName    = regexp.MustCompile(`^[a-z0-9_]{0,63}$`)
	clusterName = regexp.MustCompile(`^[-a-z0-9]{0,63}$`)
)

// Addresses pairs Hosts with Ports. Errors have CodeInvalid and name the manifest field.
func (s Standby) Addresses() ([]Address, error) {
	hosts := strings.Split(s.Hosts, ",")
	ports := strings.Split(cmp.Or(s.Ports, "5432"), ",")
	if len(hosts) > maxStandbyHosts {
		return nil, Invalid("spec.standby.standby_host", "must not list more than %d hosts", maxStandbyHosts)
	}
	if len(ports) != 1 && len(ports) != len(hosts) {
		return nil, Invalid("spec.standby.standby_port", "must be one port, or one for each of the %d hosts", len(hosts))
	}

	addresses := make([]Address, len(hosts))
	for i, host := range hosts {
		host = strings.TrimSpace(host)
		ip, err := netip.ParseAddr(host)
		isAddress := err == nil && ip.Zone() == ""
		if len(host) > maxHostName || (!isAddress && !hostName.MatchString(host)) {
			return nil, Invalid("spec.standby.standby_host", "%.80q is neither a host name nor an IP address", host)
		}

		text := strings.TrimSpace(ports[min(i, len(ports)-1)])
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil || port == 0 {
			return nil, Invalid("spec.standby.standby_port", "%.20q is not a port", text)
		}
		addresses[i] = Address{host, int(port)}
	}
	return addresses, nil
}

// Check returns a CodeInvalid error unless s is the zero value or names exactly one source.
func (s Standby) Check() error {
	switch {
	case !s.Enabled():
		return nil
	case s.Streams() == (s.Cluster != ""):
		return Invalid("spec.standby", "needs either standby_host or cluster")
	case !s.Streams() && (s.Ports != "" || s.Slot != ""):
		return Invalid("spec.standby", "standby_port and standby_primary_slot_name require standby_host")
	case !clusterName.MatchString(s.Cluster) || !clusterName.MatchString(s.UID):
		return Invalid("spec.standby", "cluster and uid must consist of lower-case letters, digits and dashes")
	case !s.Streams():
		return nil
	case s.UID != "":
		return Invalid("spec.standby.uid", "requires spec.standby.cluster")
	case !slotName.MatchString(s.Slot):
		return Invalid("spec.standby.standby_primary_slot_name", "must have at most 63 of a-z, 0-9 and _")
	}

	_, err := s.Addresses()
	return err
}

// Cutover records that the source of a standby cluster was proven to have shut down. The cluster is then promoted only
// with all of that WAL.
type Cutover struct {
	End     Position      `json:"end"`               // of the source's shutdown checkpoint
	Holders []Incarnation `json:"holders,omitempty"` // the incarnations that had flushed it
}

// InheritedTimeline returns the timeline that a promoted standby cluster had from its source, and zero for any other
// cluster. No epoch has allocated it.
func (l *Leadership) InheritedTimeline() Timeline {
	if len(l.History) == 0 || l.History[0].Epoch != 0 {
		return 0
	}
	return l.History[0].Timeline
}
