package node

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A cascading standby follows the primary for as long as its upstream is not streaming.
func TestCascadeBypassesUnavailableUpstream(t *testing.T) {
	hosts := map[string]model.Host{"one": {Name: "one", Address: "10.0.0.1"}, "two": {Name: "two", Address: "10.0.0.2"}}
	members := []model.Instance{
		{Name: "shop-0", Host: "one", Incarnation: "aaaaaaaa"},
		{Name: "shop-1", Host: "two", Incarnation: "bbbbbbbb"},
		{Name: "shop-2", Incarnation: "cccccccc"},
	}
	for what, c := range map[string]struct {
		streaming []model.Incarnation
		receives  string // address of the current upstream
		want      string
	}{
		"upstream streaming":     {streaming: []model.Incarnation{"bbbbbbbb"}, want: "10.0.0.2"},
		"upstream not streaming": {want: "10.0.0.1"},
		"upstream recovered":     {streaming: []model.Incarnation{"bbbbbbbb"}, receives: "10.0.0.1", want: "10.0.0.2"},
		"stale streaming list":   {receives: "10.0.0.2", want: "10.0.0.2"},
	} {
		a := &agent{self: members[2]}
		v := ha.InstanceView{
			Leadership: model.Leadership{Primary: "aaaaaaaa"}, Members: members,
			Postgres: ha.PostgresStatus{UpstreamAddress: c.receives},
			Source:   &ha.Source{Incarnation: "aaaaaaaa", Address: "10.0.0.1", Streaming: c.streaming},
		}
		if c.receives != "" {
			v.Postgres.Receiver = "pgctl.cccccccc@1"
		}
		a.applyTags(&v, map[string]model.Tags{"shop-2": {From: "shop-1"}}, hosts, 0)
		if got := v.Source.StreamAddress(); got != c.want || a.cascadeBypassed != (c.want == "10.0.0.1") {
			t.Errorf("%s: follows %s, want %s; bypassed: %t", what, got, c.want, a.cascadeBypassed)
		}
	}
}

// A cloneFrom standby that is not streaming may have been promoted manually and must not be cloned.
func TestCloneFromRequiresStreamingStandby(t *testing.T) {
	tags := map[string]model.Tags{"shop-1": {CloneFrom: true}}
	hosts := map[string]model.Host{"one": {Name: "one", Address: "10.0.0.1"}, "two": {Name: "two", Address: "10.0.0.2"}}
	members := []model.Instance{
		{Name: "shop-0", Host: "one", Incarnation: "aaaaaaaa"},
		{Name: "shop-1", Host: "two", Incarnation: "bbbbbbbb"},
		{Name: "shop-2", Incarnation: "cccccccc"},
	}
	for what, c := range map[string]struct {
		streaming []model.Incarnation
		problem   string
		want      string
	}{
		"streaming":             {streaming: []model.Incarnation{"bbbbbbbb"}, want: "10.0.0.2"},
		"not streaming":         {streaming: []model.Incarnation{"cccccccc"}, want: "10.0.0.1"},
		"previous clone failed": {streaming: []model.Incarnation{"bbbbbbbb"}, problem: "no", want: "10.0.0.1"},
	} {
		a := &agent{self: members[2], lastError: c.problem}
		v := ha.InstanceView{
			Leadership: model.Leadership{Primary: "aaaaaaaa"}, Members: members,
			Source: &ha.Source{Incarnation: "aaaaaaaa", Address: "10.0.0.1", Streaming: c.streaming},
		}
		v.Postgres.Directory = ha.NoDirectory
		a.applyTags(&v, tags, hosts, 0)
		if got := v.Source.StreamAddress(); got != c.want {
			t.Errorf("%s: clones from %s, want %s", what, got, c.want)
		}
	}
}
