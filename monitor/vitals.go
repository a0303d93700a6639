package monitor

import (
	"strings"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/monitor/load"
)

// vitals picks what the load history keeps of a sample, besides its active sessions. The instance must be running and
// have statistics.
func (s *snapshot) vitals(cluster string, disks map[uint64]pgview.FileSystem) (v load.Vitals) {
	stats := s.Statistics
	if stats.Commits != nil && stats.Rollbacks != nil {
		v.TransactionTenths = fixed(*stats.Commits+*stats.Rollbacks, 10)
		v.TransactionSamples = 1
	}
	if stats.Rollbacks != nil && stats.EndedSessions != nil {
		v.RollbackThousandths = fixed(*stats.Rollbacks, 1000)
		v.EndedThousandths = fixed(*stats.EndedSessions, 1000)
		v.FailureSamples = 1
	}
	v.Connections = load.Gauge{Used: int64(s.connections().Total), Limit: int64(s.MaxConnections)}

	for _, d := range s.Directories {
		if disk := disks[d.Device]; disk.Total != nil && disk.Free != nil {
			v.Disk = v.Disk.Fuller(load.Gauge{Used: *disk.Total - *disk.Free, Limit: *disk.Total})
		}
	}

	if stats.ReplayLagBytes != nil {
		v.LagBytes = *stats.ReplayLagBytes
		v.LagSamples = 1
	}
	for _, receiver := range stats.Replication {
		isMember := strings.HasPrefix(receiver.Name, cluster+"-") // and not a subscriber or a backup
		if isMember && receiver.LagBytes != nil {
			v.LagBytes = max(v.LagBytes, *receiver.LagBytes)
			v.LagSamples = 1
		}
	}
	return v
}
