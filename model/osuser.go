package model

import (
	"hash/fnv"
	"strconv"
)

// OSUser is the user ID, and also the group ID, under which one cluster runs on all its hosts. Zero means that the
// cluster has none and runs as the host's postgres_user.
type OSUser uint32

// FirstOSUser begins the range of OSUser, which lies above the IDs that useradd and systemd hand out, and below those
// of /etc/subuid.
const FirstOSUser OSUser = 70000

// OSUsers is the size of that range.
const OSUsers = 30000

// PreferredOSUser returns the user that a cluster gets unless it is taken. It depends only on the name, so that a
// cluster that is restored into a new installation owns its former directory in a backup repository.
func PreferredOSUser(cluster string) OSUser {
	h := fnv.New32a()
	_, _ = h.Write([]byte(cluster)) // documented never to fail
	return FirstOSUser + OSUser(h.Sum32()%OSUsers)
}

// Valid reports whether u is in the range that is reserved for clusters.
func (u OSUser) Valid() bool { return u >= FirstOSUser && u < FirstOSUser+OSUsers }

// Next returns the user after u, wrapping around at the end of the range.
func (u OSUser) Next() OSUser { return FirstOSUser + (u-FirstOSUser+1)%OSUsers }

// ID returns u in decimal.
func (u OSUser) ID() string { return strconv.FormatUint(uint64(u), 10) }

// Name returns the name of the account and of its group, such as pgctl-70123.
func (u OSUser) Name() string { return "pgctl-" + u.ID() }
