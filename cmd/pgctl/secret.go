package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

func secretGroup() *command {
	return group("secret", "store, show, list or delete secrets",
		secretSetCommand(), secretGetCommand(), secretListCommand(), secretDeleteCommand())
}

func secretSetCommand() *command {
	return clientCommand(&command{
		Name: "set", ArgsUsage: "SECRET [KEY=VALUE...]", Usage: "create a secret, or replace all of its keys",
		Description: withExamples(
			"Other users of this machine can see a VALUE in the process list; --from-file avoids that.\n"+
				"Only a change that makes backups unreadable needs --confirm.",
			"pgctl secret set shop-tls --team acme --from-file tls.crt=server.crt --from-file tls.key=server.key",
			"pgctl secret set app.shop.credentials.postgresql.acid.zalan.do --team acme --from-file password=-",
			"pgctl secret set snapshot-key --installation --from-file AGE_SECRET_KEY=snapshot.key"),
		Effect:  destroys,
		Timeout: time.Minute,
		Flags: append(secretOwnerFlags(), &cli.StringSliceFlag{
			Name: "from-file", Usage: "read a value from a file, given as `KEY=FILE`; - is standard input",
		}),
		Prints: []any{[]api.SecretPlan{}},
	}, setSecret)
}

func secretGetCommand() *command {
	return clientCommand(&command{
		Name: "get", ArgsUsage: "SECRET [KEY]", Usage: "print a secret, or exactly the value of one key",
		Description: withExamples(
			"In JSON and YAML, the values are in base64.",
			"pgctl secret get shop-tls tls.crt --team acme"),
		Flags:  secretOwnerFlags(),
		Prints: []any{api.Secret{}},
	}, getSecret)
}

func secretListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list secrets without their values",
		Description: withExamples(
			"Shows the keys of each, and what uses it.",
			"pgctl secret list --team acme"),
		Flags:  secretOwnerFlags(),
		Prints: []any{[]api.SecretEntry{}},
	}, listSecrets)
}

func secretDeleteCommand() *command {
	return clientCommand(&command{
		Name: "delete", ArgsUsage: "SECRET", Usage: "delete a secret that nothing needs",
		Description: withExamples(
			"Only a deletion that makes backups unreadable needs --confirm.",
			"pgctl secret delete shop-tls --team acme"),
		Effect: destroys,
		Flags:  secretOwnerFlags(),
		Prints: []any{api.ChangeResult{}},
	}, deleteSecret)
}

func secretOwnerFlags() []cli.Flag {
	return []cli.Flag{
		teamFlag("the secret's `TEAM` (default: your token's, or none)"),
		installationFlag("a secret for settings, which no manifest can name"),
	}
}

func (s *session) secretOwner() model.Owner {
	if s.Bool("installation") {
		return model.Installation
	}
	return model.Owner(s.String("team"))
}

func setSecret(ctx context.Context, s *session, args []string) (err error) {
	secret := api.Secret{Owner: s.secretOwner(), Name: args[0], Data: map[string][]byte{}}
	literals := args[1:]
	for i, pair := range slices.Concat(literals, s.StringSlice("from-file")) {
		key, value, ok := strings.Cut(pair, "=")
		if _, duplicate := secret.Data[key]; !ok || duplicate { // not quoted: it may be a value
			return usageError("give each key once, as KEY=VALUE or --from-file KEY=FILE")
		}
		secret.Data[key] = []byte(value)
		if i >= len(literals) {
			secret.Data[key], err = readManifest(value, s.App.Reader)
			if err != nil {
				return err
			}
		}
	}

	out, err := s.api.PutSecrets(ctx, []api.Secret{secret}, s.Bool("dry-run"))
	if err != nil {
		return err
	}

	s.noteChange(slices.ContainsFunc(out.Secrets, changesSecret))
	tense := "was"
	if s.Bool("dry-run") {
		tense = "will be"
	}
	if err := s.print(out.Secrets, func(w io.Writer) { printSecretPlans(w, out.Secrets, tense) }); err != nil {
		return err
	}

	for _, id := range out.Operations { // they put new passwords into effect
		if err := s.follow(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

func changesSecret(p api.SecretPlan) bool { return p.Action != api.ActionNone }

func deleteSecret(ctx context.Context, s *session, args []string) error {
	return s.carryOut(ctx, change{
		effect:   "delete secret " + s.secretOwner().Qualify(args[0]),
		harmless: true, // otherwise the daemon demands --confirm
		send: func(ctx context.Context) (api.ChangeResult, error) {
			return s.api.DeleteSecret(ctx, s.secretOwner(), args[0])
		},
	})
}

func printSecretPlans(w io.Writer, plans []api.SecretPlan, tense string) {
	for _, p := range plans {
		name := p.Owner.Qualify(p.Name)
		if p.Action == api.ActionNone {
			fmt.Fprintf(w, "secret %s is up to date\n", name)
		} else {
			fmt.Fprintf(w, "secret %s %s %sd (%s)\n", name, tense, p.Action, strings.Join(p.Keys, ", "))
		}
	}
}

func getSecret(ctx context.Context, s *session, args []string) error {
	out, err := s.api.Secret(ctx, s.secretOwner(), args[0])
	if err != nil {
		return err
	}

	s.protectOutput()
	keys := slices.Sorted(maps.Keys(out.Data))
	if len(args) == 1 {
		return s.print(out.Secret, func(w io.Writer) {
			for _, key := range keys {
				fmt.Fprintf(w, "%s: %q\n", key, out.Data[key])
			}
		})
	}

	value, ok := out.Data[args[1]]
	if !ok {
		return model.Errorf(model.CodeNotFound, "secret %s has no key %q", out.Name, args[1]).
			WithHint("its keys are %s", strings.Join(keys, ", "))
	}
	if s.format != "table" {
		out.Data = map[string][]byte{args[1]: value}
		return s.print(out.Secret, nil)
	}
	_, err = s.raw.Write(value)
	return err
}

func listSecrets(ctx context.Context, s *session, _ []string) error {
	out, err := s.api.Secrets(ctx, s.secretOwner())
	if err != nil {
		return err
	}

	return s.print(out.Secrets, func(w io.Writer) {
		fmt.Fprintln(w, "TEAM\tNAME\tKEYS\tUSED BY\tAGE")
		for _, e := range out.Secrets {
			rowf(w, "%s\t%s\t%s\t%s\t%s\n", orDash(string(e.Owner)), e.Name, strings.Join(e.Keys, ","),
				orDash(strings.Join(e.UsedBy, ",")), formatDays(e.Updated))
		}
	})
}

// manifestSecrets are the objects of kind Secret in the input of apply or diff, and their plans.
type manifestSecrets struct {
	secrets []api.Secret
	plans   []api.SecretPlan
}

// planSecrets takes the Secrets out of the manifests and plans them. One without a label "team" belongs to the team of
// the clusters that accompany it.
func (s *session) planSecrets(ctx context.Context, files []manifest) (out manifestSecrets, err error) {
	var teams []string
	for i, m := range files {
		split, err := manifests.SplitSecrets(m.name, m.text)
		if err != nil {
			return out, err
		}
		files[i].text = split.Rest
		files[i].skipped = split.Rest == nil
		teams = append(teams, split.Teams...)
		for _, secret := range split.Secrets {
			out.secrets = append(out.secrets, api.Secret{Owner: model.Owner(secret.Team), Name: secret.Name, Data: secret.Data})
		}
	}
	if len(out.secrets) == 0 {
		return out, nil
	}

	slices.Sort(teams)
	teams = slices.Compact(teams)
	for i, secret := range out.secrets {
		if secret.Owner == model.NoTeam && len(teams) > 1 {
			return out, usageError("secret %s could belong to any of the teams %q", secret.Name, teams).
				WithHint("set metadata.labels.team")
		}
		if secret.Owner == model.NoTeam && len(teams) == 1 {
			out.secrets[i].Owner = model.Owner(teams[0])
		}
	}

	result, err := s.api.PutSecrets(ctx, out.secrets, true)
	out.plans = result.Secrets
	if s.format == "table" {
		printSecretPlans(s.App.Writer, out.plans, "will be")
	} else {
		printSecretPlans(s.App.ErrWriter, out.plans, "will be")
	}
	return out, err
}

func (m manifestSecrets) hasChanges() bool {
	return slices.ContainsFunc(m.plans, changesSecret)
}

// cover returns an error if a cluster needs a secret that neither exists nor is among m.
func (m manifestSecrets) cover(plan api.ClusterPlan) error {
	for _, missing := range plan.MissingSecrets {
		same := func(p api.SecretPlan) bool { return p.Owner == missing.Owner && p.Name == missing.Name }
		if !slices.ContainsFunc(m.plans, same) {
			return model.Invalid(missing.Field, "%s", missing.Message)
		}
	}
	return nil
}
