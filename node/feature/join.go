package feature

import (
	"fmt"
	"net/http"
	"reflect"

	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
)

// Join returns the feature that does what all of features do, in their order. It panics if two of them claim the same
// page, peer method, kind of operation or hook.
func Join(features ...Feature) Feature {
	all := Feature{Pages: map[string]http.Handler{}, Methods: map[string]peer.Method{}, Operations: operations.Kinds{}}
	var checks []secrets.Checks
	for _, f := range features {
		all.Routes = append(all.Routes, f.Routes...)
		all.InstanceRoutes = append(all.InstanceRoutes, f.InstanceRoutes...)
		all.HostControllers = append(all.HostControllers, f.HostControllers...)
		all.EarlyControllers = append(all.EarlyControllers, f.EarlyControllers...)
		all.LeaderControllers = append(all.LeaderControllers, f.LeaderControllers...)
		all.Services = append(all.Services, f.Services...)
		all.Reconcilers = append(all.Reconcilers, f.Reconcilers...)
		all.Details = append(all.Details, f.Details...)
		all.ConfigInputs = append(all.ConfigInputs, f.ConfigInputs...)
		all.Health = append(all.Health, f.Health...)
		all.InstallationProblems = append(all.InstallationProblems, f.InstallationProblems...)
		all.Settings = append(all.Settings, f.Settings...)
		checks = append(checks, f.Secrets)

		claim(all.Pages, f.Pages)
		claim(all.Methods, f.Methods)
		claim(all.Operations, f.Operations)
		claimHooks(reflect.ValueOf(&all.Hooks).Elem(), reflect.ValueOf(f.Hooks))
		all.Planner = all.Planner.then(f.Planner)
	}

	all.Secrets = secrets.JoinChecks(checks...)
	return all
}

func claim[K ~string, V any](all, added map[K]V) {
	for key, value := range added {
		if _, taken := all[key]; taken {
			panic(fmt.Sprintf("two features claim %q", key))
		}
		all[key] = value
	}
}

// claimHooks copies the hooks that are set in the struct added, or in a struct within it, to all.
func claimHooks(all, added reflect.Value) {
	for i := range added.NumField() {
		switch hook := added.Field(i); {
		case hook.Kind() == reflect.Struct:
			claimHooks(all.Field(i), hook)
		case hook.IsNil():
		case all.Field(i).IsNil():
			all.Field(i).Set(hook)
		default:
			panic("two features claim the hook " + added.Type().Field(i).Name)
		}
	}
}
