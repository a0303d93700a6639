package health

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func (h *checker) copyNotes() (notes []string) {
	if at := h.Cluster.ExpiresAt(); !at.IsZero() {
		notes = append(notes, api.DescribeExpiry(at))
	}

	var instances []model.Instance
	for _, i := range h.Instances {
		instances = append(instances, *i)
	}
	if h.Cluster.IsThin(instances) {
		notes = append(notes, "this is a thin clone; it will be deleted if the disk that it shares is nearly full")
	}
	return notes
}
