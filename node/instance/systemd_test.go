package instance

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestLowerMemoryLimitWaitsForSmallerBuffers(t *testing.T) {
	spec := func(buffers string, limit int64) model.ClusterSpec {
		return model.ClusterSpec{
			Parameters: map[string]string{"shared_buffers": buffers}, Resources: model.Resources{MemoryLimit: limit},
		}
	}
	for _, c := range []struct {
		name            string
		started, wanted model.ClusterSpec
		want            int64
	}{
		{"both lowered", spec("4GB", 16<<30), spec("512MB", 2<<30), 16 << 30},
		{"first limit", spec("4GB", 0), spec("512MB", 2<<30), 0},
		{"only the limit lowered", spec("512MB", 16<<30), spec("512MB", 2<<30), 2 << 30},
		{"both raised", spec("512MB", 2<<30), spec("4GB", 16<<30), 16 << 30},
		{"limit removed", spec("4GB", 16<<30), spec("512MB", 0), 0},
	} {
		if got := runningLimits(c.wanted, &c.started).MemoryLimit; got != c.want {
			t.Errorf("%s: limit %d, want %d", c.name, got, c.want)
		}
	}
}
