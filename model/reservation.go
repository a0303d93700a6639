package model

import (
	"slices"
	"time"
)

// Reservation holds the ports and virtual IPs of a cluster of a lost installation until a cluster with the same name
// and team takes them.
type Reservation struct {
	Cluster           string      `json:"cluster"`
	Team              string      `json:"team,omitempty"`
	Port              int         `json:"port,omitempty"`
	PoolerPort        int         `json:"poolerPort,omitempty"`
	ReplicaPoolerPort int         `json:"replicaPoolerPort,omitempty"`
	VirtualIPs        []VirtualIP `json:"virtualIPs,omitempty"`
	Until             time.Time   `json:"until,omitzero" readOnly:"true"` // after which other clusters may get them
}

// Reservation returns the ports and virtual IPs that the cluster has.
func (c *Cluster) Reservation() Reservation {
	r := Reservation{
		Cluster:           c.Name,
		Team:              c.Team,
		Port:              c.Status.Port,
		PoolerPort:        c.Status.PoolerPort,
		ReplicaPoolerPort: c.Status.ReplicaPoolerPort,
		VirtualIPs:        slices.Clone(c.Status.VirtualIPs),
	}
	for i := range r.VirtualIPs {
		r.VirtualIPs[i].Host = ""
	}
	return r
}

// IsFor reports whether c may take what r holds.
func (r Reservation) IsFor(c *Cluster) bool { return r.Cluster == c.Name && r.Team == c.Team }

// Ports returns Port, PoolerPort and ReplicaPoolerPort, any of which may be 0.
func (r Reservation) Ports() []int { return []int{r.Port, r.PoolerPort, r.ReplicaPoolerPort} }
