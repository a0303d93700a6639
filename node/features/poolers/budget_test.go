package poolers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/pooler"
)

func pooledCluster(databases, limit int, maxConnections string) *model.Cluster {
	c := &model.Cluster{}
	c.Spec.Pooler = model.Pooler{Primary: true, MaxDBConnections: limit}
	c.Spec.Parameters = map[string]string{"max_connections": maxConnections}
	c.Spec.Databases = map[string]string{}
	for n := range databases {
		c.Spec.Databases[fmt.Sprint("db", n)] = "owner"
	}
	return c
}

func declaring60(databases int) *model.Cluster {
	c := pooledCluster(databases, 60, "")
	c.Spec.Pooler.DeclaresDefault = true
	return c
}

func TestPoolsFitIntoTheServer(t *testing.T) {
	for name, c := range map[string]struct {
		current, wanted *model.Cluster
		warning         string
		isRefused       bool
	}{
		"one database":          {wanted: pooledCluster(1, 60, "")},
		"three databases":       {wanted: pooledCluster(3, 60, ""), warning: "at most 26 connections to each"},
		"large server":          {wanted: pooledCluster(3, 60, "300")},
		"more than connections": {wanted: pooledCluster(96, 60, ""), warning: "may open 96 connections"},
		"new and too large":     {wanted: pooledCluster(3, 50, ""), warning: "may open 150 connections"},
		"unchanged":             {current: pooledCluster(3, 50, ""), wanted: pooledCluster(3, 50, "")},
		"too large before":      {pooledCluster(3, 50, ""), pooledCluster(4, 50, ""), "may open 200", false},
		"another database":      {current: pooledCluster(1, 50, ""), wanted: pooledCluster(2, 50, ""), isRefused: true},
		"declared 60":           {wanted: declaring60(3), warning: "may open 180 connections"},
		"60 from before":        {pooledCluster(3, 60, ""), declaring60(3), "may open 180", false},
		"60 no longer fits":     {current: declaring60(1), wanted: declaring60(2), isRefused: true},
		"smaller server":        {current: pooledCluster(1, 50, ""), wanted: pooledCluster(1, 50, "40"), isRefused: true},
	} {
		warnings, err := checkBudget(&feature.Plan{Current: c.current, Wanted: c.wanted})
		got := strings.Join(warnings, "")
		if (err != nil) != c.isRefused || (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
			t.Errorf("%s: got %q and %v", name, got, err)
		}
	}
}

func TestUndeclaredDatabasesCountWhileInUse(t *testing.T) {
	spec := &pooledCluster(1, 60, "").Spec
	used := usedDatabases{}
	for _, step := range []struct {
		name string
		at   time.Duration
		pool pooler.Pool
		want int
	}{
		{"a declared one", 0, pooler.Pool{Database: "db0", User: "app", Busy: 1}, 60},
		{"a lookup", 0, pooler.Pool{Database: "postgres", User: "pooler", Idle: 1}, 60},
		{"one that does not exist", 0, pooler.Pool{Database: "typo", User: "app", Waiting: 1}, 60},
		{"an undeclared one", 0, pooler.Pool{Database: "extra", User: "app", Idle: 1}, 40},
		{"after a reload", time.Second, pooler.Pool{Database: "extra", User: "app"}, 40},
		{"much later", time.Hour, pooler.Pool{Database: "extra", User: "app"}, 60},
	} {
		used.note([]pooler.Pool{step.pool}, "pooler", step.at)
		if got := used.limit(spec); got != step.want {
			t.Errorf("%s: the limit is %d, want %d", step.name, got, step.want)
		}
	}
}
