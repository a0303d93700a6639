package node

import (
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Who follows another standby turns to the leader while that one does not stream, and asks until it does.
func TestCascadeBypassesUnavailableUpstream(t *testing.T) {
	hosts := map[string]model.Host{"one": {Name: "one", Address: "10.0.0.1"}, "two": {Name: "two", Address: "10.0.0.2"}}
	members := []model.Instance{
		{Name: "shop-0", Host: "one", Incarnation: "aaaaaaaa"}, {Name: "shop-1", Host: "two", Incarnation: "bbbbbbbb"}, {Name: "shop-2", Incarnation: "cccccccc"},
	}
	for what, c := range map[string]struct {
		streaming []model.Incarnation
		receives  string // from which address
		want      string
	}{
		"it streams":                      {streaming: []model.Incarnation{"bbbbbbbb"}, want: "10.0.0.2"},
		"it does not":                     {want: "10.0.0.1"},
		"it came back":                    {streaming: []model.Incarnation{"bbbbbbbb"}, receives: "10.0.0.1", want: "10.0.0.2"},
		"it did not stream when asked of": {receives: "10.0.0.2", want: "10.0.0.2"},
	} {
		a := &agent{self: members[2]}
		v := ha.InstanceView{
			Leadership: model.Leadership{Primary: "aaaaaaaa"}, Members: members, Server: ha.Server{Address: c.receives},
			Source: &ha.Source{Incarnation: "aaaaaaaa", Address: "10.0.0.1", Streaming: c.streaming},
		}
		if c.receives != "" {
			v.Server.Receiver = "pgctl.cccccccc@1"
		}
		a.applyTags(&v, map[string]model.Tags{"shop-2": {From: "shop-1"}}, hosts, 0)
		if got := v.Source.From(); got != c.want || a.cascadeBypassed != (c.want == "10.0.0.1") {
			t.Errorf("%s: it follows %s, not %s, and asks again: %t", what, got, c.want, a.cascadeBypassed)
		}
	}
}

// A new instance is copied from the standby that is tagged for it, as long as that one streams from the leader.
// One that does not may have been promoted by hand, and its copy would pass for the leader's data.
func TestCloneFromRequiresStreamingStandby(t *testing.T) {
	tags := map[string]model.Tags{"shop-1": {CloneFrom: true}}
	hosts := map[string]model.Host{"one": {Name: "one", Address: "10.0.0.1"}, "two": {Name: "two", Address: "10.0.0.2"}}
	members := []model.Instance{
		{Name: "shop-0", Host: "one", Incarnation: "aaaaaaaa"}, {Name: "shop-1", Host: "two", Incarnation: "bbbbbbbb"}, {Name: "shop-2", Incarnation: "cccccccc"},
	}
	for what, c := range map[string]struct {
		streaming []model.Incarnation
		problem   string
		want      string
	}{
		"it streams":             {streaming: []model.Incarnation{"bbbbbbbb"}, want: "10.0.0.2"},
		"it does not stream":     {streaming: []model.Incarnation{"cccccccc"}, want: "10.0.0.1"},
		"its copy failed before": {streaming: []model.Incarnation{"bbbbbbbb"}, problem: "no", want: "10.0.0.1"},
	} {
		a := &agent{self: members[2], lastError: c.problem}
		v := ha.InstanceView{
			Leadership: model.Leadership{Primary: "aaaaaaaa"}, Members: members,
			Source: &ha.Source{Incarnation: "aaaaaaaa", Address: "10.0.0.1", Streaming: c.streaming},
		}
		v.Server.Directory = ha.NoDirectory
		a.applyTags(&v, tags, hosts, 0)
		if got := v.Source.From(); got != c.want {
			t.Errorf("%s: it is copied from %s, not %s", what, got, c.want)
		}
	}
}
