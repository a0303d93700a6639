package model

// Owner is whom a secret, an event or a share of a resource belongs to: a team, [NoTeam] or [Installation]. It is a
// type of its own so that a missing team, the zero value, can never stand for the installation.
type Owner string

const (
	// NoTeam owns the clusters without a teamId. Every operator who is not restricted to a team manages them.
	NoTeam = Owner("")
	// Installation owns what settings refer to. No team can have this name, so no manifest can name its secrets.
	Installation = Owner("_installation")
)

// Describe returns "team NAME", "the clusters without a team" or "the installation".
func (o Owner) Describe() string {
	switch o {
	case NoTeam:
		return "the clusters without a team"
	case Installation:
		return "the installation"
	}
	return "team " + string(o)
}

// Qualify returns name, followed by its owner unless that is NoTeam.
func (o Owner) Qualify(name string) string {
	if o == NoTeam {
		return name
	}
	return name + " of " + o.Describe()
}

// Flag returns the option of pgctl secret that selects o, with a leading space. It is empty for NoTeam.
func (o Owner) Flag() string {
	switch o {
	case NoTeam:
		return ""
	case Installation:
		return " --installation"
	}
	return " --team " + string(o)
}

// Owner returns the cluster's team, or NoTeam.
func (c *Cluster) Owner() Owner { return Owner(c.Team) }

// Owner returns the team that has the series and the secrets of its repository, or NoTeam.
func (e SeriesEntry) Owner() Owner { return Owner(e.Team) }

// Owner returns the team that has the secrets of the repository, or NoTeam.
func (o *Origin) Owner() Owner { return Owner(o.Team) }

// Owner returns who has the source's secret. Only an admin can add a source without a team.
func (c GitConfig) Owner() Owner {
	if c.Team == "" {
		return Installation
	}
	return Owner(c.Team)
}

// IsAdmin reports whether c is an admin of the installation, as opposed to one of a team.
func (c Caller) IsAdmin() bool { return c.Role.Includes(Admin) && c.Team == "" }

// ClusterID tells a cluster from all others that have had its name, in any installation. It never changes.
type ClusterID string
