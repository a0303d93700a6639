package upgrades

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestCanceledUpgradeIsNotInEffect(t *testing.T) {
	for phase, refused := range map[model.UpgradePhase]bool{model.UpgradeCanceled: true, model.UpgradeCompleted: false} {
		c := model.Cluster{Name: "shop", Status: model.Status{Upgrade: &model.Upgrade{From: 16, To: 18, Phase: phase}}}
		v := health.View{Cluster: &c, Features: []health.Rules{healthRules()}}
		if text, err := healthtest.Status(t, v).Outstanding(false); text != "" || (err != nil) != refused {
			t.Errorf("%s: %q, %v", phase, text, err)
		}
	}
}
