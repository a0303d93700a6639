package imports

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/hba"
	"github.com/pgctl/pgctl/postgres/source"
)

// deriveCluster returns a standby cluster that is configured like the source. It declares no roles or databases, so
// that pgctl leaves them and their passwords alone.
func (f *findings) deriveCluster(request *api.ImportRequest, s *source.Description) *model.Cluster {
	slot := source.SlotPrefix + strings.ReplaceAll(request.Name, "-", "_")
	slot = slot[:min(len(slot), 63)]
	c := &model.Cluster{Name: request.Name, Team: request.Team, Spec: model.ClusterSpec{
		Version:    s.Version / 10000,
		Instances:  request.Instances,
		Durability: model.Durability{Mode: model.Quorum},
		Standby:    model.Standby{Hosts: request.Standby.Hosts, Ports: request.Standby.Ports, Slot: slot},
		VolumeSize: cmp.Or(request.VolumeSize, fmt.Sprintf("%dGi", 2*s.Bytes>>30+1)),
		InitDB:     s.InitDBOptions(),
		HBA:        f.rules(s.Rules),
	}}
	c.Spec.Parameters = f.parameters(s)
	return c
}

// localParameters describe the source's machine or its log format, and are left out like those that pgctl manages.
var localParameters = regexp.MustCompile(
	`^(unix_socket_.*|log_destination|log_line_prefix|log_file_mode|krb_server_keyfile|.*_library_path)$`)

// parameters returns the settings that the cluster takes over.
func (f *findings) parameters(s *source.Description) map[string]string {
	kept, omitted, secret := s.Parameters()
	for _, name := range secret {
		f.warn("parameter %s may hold a secret and is not copied; add it to the manifest if it is needed", name)
	}

	for name, value := range kept {
		own, _ := strconv.Atoi(config.Value(nil, name))
		number, _ := strconv.Atoi(value)
		switch {
		case localParameters.MatchString(name):
			omitted = append(omitted, name)
			delete(kept, name)
		case (name == "max_wal_senders" || name == "max_replication_slots") && number < own: // the members need some
			delete(kept, name)
		}
	}

	if omitted != nil {
		slices.Sort(omitted)
		f.warn("pgctl sets these parameters itself: %s", strings.Join(omitted, ", "))
	}
	return kept
}

// rules returns the lines of pg_hba.conf that check passwords or reject. The others would trust the users and processes
// of hosts that the source has never known, or depend on files and secrets that are not copied.
func (f *findings) rules(rules []source.Rule) (lines []string) {
	var omitted []string
	for _, r := range rules {
		if r.HasOptions || !slices.Contains([]string{"scram-sha-256", "md5", "password", "reject"}, r.Method) {
			omitted = append(omitted, fmt.Sprintf("%d (%s)", r.Line, r.Method))
			continue
		}
		rule := hba.Rule{
			Type:      r.Type,
			Databases: hba.FieldOf(r.Databases),
			Roles:     hba.FieldOf(r.Users),
			Address:   hba.Token(r.Address),
			Mask:      hba.Token(r.Netmask),
			Method:    r.Method,
		}
		lines = append(lines, rule.String())
	}

	if omitted != nil {
		f.warn("these lines of pg_hba.conf are not copied: %s; see spec.patroni.pg_hba", strings.Join(omitted, ", "))
	}
	return lines
}
