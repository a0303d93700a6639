package node

import (
	"context"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// examinedPrimary answers MethodUnlogged, and accepts all other calls.
type examinedPrimary struct {
	found model.UnloggedTables
	err   error
}

func (examinedPrimary) Call(context.Context, string, string, any, any) error { return nil }

func (p examinedPrimary) CallIdempotent(_ context.Context, _, method string, _, out any) error {
	if method != MethodUnlogged {
		return nil
	}
	*out.(*model.UnloggedTables) = p.found
	return p.err
}

func TestRestartSwitchesOverOnlyIfNoUnloggedTableHasRows(t *testing.T) {
	filled := examinedPrimary{found: model.UnloggedTables{Names: []string{"app.public.cache"}}}
	for name, c := range map[string]struct {
		primary                       examinedPrimary
		disposable, asked, switchover bool
	}{
		"none":       {switchover: true},
		"empty":      {primary: examinedPrimary{found: model.UnloggedTables{Empty: true}}, switchover: true},
		"filled":     {primary: filled},
		"old daemon": {primary: examinedPrimary{err: model.Errorf(model.CodeNotFound, "unknown method")}},
		"disposable": {primary: filled, disposable: true, switchover: true},
		"asked for":  {primary: filled, asked: true, switchover: true},
	} {
		i := newFixture(t)
		i.node.Peers = c.primary
		i.store.state.cluster.Spec.DisposableUnloggedTables = c.disposable
		if c.asked {
			i.node.enqueue("shop", vacateSwitchover(""))
		} else {
			i.node.enqueue("shop", restartSwitchover(""))
		}
		for range 4 {
			i.reportStreaming()
			i.round()
		}

		l, _ := i.store.State().Leadership("shop")
		inPlace := i.c.keepsUnlogged(i.store.state.instances, l)
		if (l.Switchover != nil) != c.switchover || inPlace == c.switchover || i.node.requestOf("shop") != nil {
			t.Errorf("%s: switchover %+v, in place = %t", name, l.Switchover, inPlace)
		}
	}
}
