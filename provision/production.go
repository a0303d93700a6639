package provision

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

// Production is the part of a HostList from which `pgctl up` derives the defaults of new clusters. All is optional.
type Production struct {
	Backups        Backups  `json:"backups,omitzero"`
	ClientNetworks []string `json:"clientNetworks,omitempty"` // in CIDR notation
	VirtualIPs     []string `json:"virtualIPs,omitempty"`     // ranges; see model.ParseAddressRange
	DefaultMemory  string   `json:"defaultMemory,omitempty"`  // per instance, such as 4Gi
}

// Backups names the repository of the clusters' backups and of the installation's snapshots.
type Backups struct {
	Repository string `json:"repository,omitempty"` // a directory that all hosts share, or s3://BUCKET[/PREFIX]
	Endpoint   string `json:"endpoint,omitempty"`   // URL of an S3 service other than AWS
	Region     string `json:"region,omitempty"`
	CA         string `json:"ca,omitempty"` // PEM certificates that verify Endpoint
	// Teams each get a key of their own, and the credentials for S3. So do the clusters without a team.
	Teams []string `json:"teams,omitempty"`
}

// IsSet reports whether the list names any of it.
func (p Production) IsSet() bool {
	return p.Backups.Repository != "" || len(p.ClientNetworks)+len(p.VirtualIPs) > 0 || p.DefaultMemory != ""
}

// Location returns the repository without the names of its secrets.
func (b Backups) Location() model.Repository {
	return model.Repository{URL: b.Repository, Endpoint: b.Endpoint, Region: b.Region, CA: b.CA}
}

// IsS3 reports whether the repository is a bucket.
func (b Backups) IsS3() bool { return strings.HasPrefix(b.Repository, "s3://") }

func (b Backups) check() error {
	location := b.Location()
	switch err := manifest.CheckRepository(location); {
	case b.Repository == model.NoRepository, b.Repository == "" && (location != model.Repository{} || len(b.Teams) > 0):
		return model.Invalid("backups.repository", "must be s3://BUCKET[/PREFIX], or a directory that all hosts share")
	case err != nil:
		return model.Invalid("backups", "the repository, its endpoint, region or ca %w", err)
	case !b.IsS3() && location != model.Repository{URL: b.Repository}:
		return model.Invalid("backups", "endpoint, region and ca apply only to S3")
	}

	for n, team := range b.Teams {
		if err := manifest.CheckTeam(team); err != nil {
			return model.Invalid(fmt.Sprintf("backups.teams[%d]", n), "%w", err)
		}
		if slices.Contains(b.Teams[:n], team) {
			return model.Invalid(fmt.Sprintf("backups.teams[%d]", n), "%s is listed twice", team)
		}
	}
	return nil
}

func (p Production) check(hosts []HostEntry) error {
	if err := manifest.CheckNetworks(p.ClientNetworks); err != nil {
		return model.Invalid("clientNetworks", "%w", err)
	}
	if err := manifest.CheckMemory(p.DefaultMemory); err != nil && p.DefaultMemory != "" {
		return model.Invalid("defaultMemory", "%w", err)
	}

	var earlier []model.VirtualIPPool
	for n, text := range p.VirtualIPs {
		at := fmt.Sprintf("virtualIPs[%d]", n)
		first, last, ok := model.ParseAddressRange(text)
		if !ok {
			return model.Invalid(at, "%.80q is not a range of unicast addresses", text).
				WithHint("use a form such as 10.0.0.100-10.0.0.150 or 10.0.0.128/28")
		}

		pool := model.VirtualIPPool{First: first.String(), Last: last.String()}
		for _, h := range hosts {
			if pool.Contains(h.Address) {
				return model.Invalid(at, "includes %s, the address of host %s", h.Address, h.Name)
			}
		}
		if slices.ContainsFunc(earlier, pool.Overlaps) {
			return model.Invalid(at, "overlaps an earlier range")
		}
		earlier = append(earlier, pool)
	}

	return p.Backups.check()
}
