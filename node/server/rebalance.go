package server

import (
	"net/http"

	"github.com/pgctl/pgctl/api/rebalance"
)

// planRebalance sends the switchovers that would spread the primaries of the caller's clusters evenly.
func (s *server) planRebalance(w http.ResponseWriter, r *http.Request) error {
	now, err := parseBool(r.URL.Query().Get("now"), "now")
	if err != nil {
		return err
	}
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	var clusters []rebalance.Cluster
	for c := range state.Clusters() {
		detail, err := s.clusterDetail(state, c)
		if err != nil {
			return err
		}
		clusters = append(clusters, rebalance.Cluster{ClusterDetail: detail, Status: s.clusterStatus(state, c), Now: now})
	}
	plan := rebalance.New(clusters)
	plan.Meta = metaOf(state)
	return WriteJSON(w, plan.Meta, plan)
}
