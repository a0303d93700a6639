package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func importCommand() *command {
	return clientCommand(&command{
		Name: "import", ArgsUsage: "NEW-CLUSTER", Usage: "copy a running PostgreSQL into a new cluster",
		Description: withExamples(
			"Checks the source, shows the manifest and what will be created on the source, and asks. The new\n"+
				"cluster follows the source, which keeps serving, until the cutover. The role's password comes from\n"+
				"PGPASSWORD, ~/.pgpass or a prompt, and is stored as a secret. Without --logical, the role must be a\n"+
				"superuser, and the major version and C library must match the hosts'.\n\n"+
				"With the name of a cluster as --from, the import is logical and needs no password. The new cluster starts\n"+
				"from that cluster's manifest and passwords, which splits a database out or gives it another name.\n\n"+
				"A source that asks for the password in clear text or with MD5 gets it only if sslmode verifies its\n"+
				"certificate, or if --from consents with require_auth=password or require_auth=md5.",
			"pgctl migration import shop --from postgres://postgres@old-db",
			"pgctl migration import jobs --from billing --database jobs",
			"pgctl migration import shop --from 'host=pg1,pg2,pg3 user=postgres' --team acme --dry-run",
			"pgctl migration import shop --from postgres://admin@managed-db --logical --postgres-version 18",
			"pgctl migration import shop --from 'host=old-db user=postgres require_auth=md5' --logical"),
		Effect:  disrupts,
		Timeout: longWaitTimeout,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "from", Usage: "connection string or URI (`DSN`) with all hosts of the source, or a cluster"},
			teamFlag("`TEAM` that owns the cluster"),
			&cli.IntFlag{Name: "instances", Value: 3, Usage: "`NUMBER` of instances"},
			&cli.StringFlag{Name: "volume-size", Usage: "`SIZE` of each instance, such as 50Gi (default: twice the source)"},
			allowCollationChangeFlag("accept another version of the C library"),
			allowDataLossFlag("without --logical: accept that unlogged tables are empty"),
			logicalFlag("use logical replication: any PostgreSQL from 12 on, and no superuser"),
			&cli.IntFlag{
				Name: "postgres-version", Usage: "with --logical: major `VERSION`", DefaultText: "the newest installed",
			},
			repeatable(databaseFlag("with --logical: import only this `DATABASE`")),
			&cli.StringSliceFlag{Name: "skip-extension", Usage: "with --logical: leave out this `EXTENSION`"},
		},
		Prints: []any{api.ImportPlan{}},
	}, importCluster)
}

func importCluster(ctx context.Context, s *session, args []string) error {
	name := args[0]
	request, err := s.importRequest(name)
	if err != nil {
		return err
	}
	plan, err := s.api.PlanImport(ctx, request)
	if err != nil {
		return err
	}

	if plan.Exists {
		err = s.print(plan, func(w io.Writer) { fmt.Fprintf(w, "cluster %s imports %s already\n", name, plan.Source) })
	} else {
		err = s.startImport(ctx, request, plan)
	}
	if err != nil || s.Bool("dry-run") {
		return err
	}
	if err := s.followLast(ctx, name, model.OpClone, model.OpCopy); err != nil {
		return err
	}

	next := "continue with pgctl migration cutover " + name + " --await-shutdown"
	if request.Logical || request.Cluster != "" {
		next = "stop the source's writers and run pgctl migration cutover " + name
	}
	s.progressf("%s: once pgctl status %s is healthy, %s", name, name, next)
	return nil
}

func (s *session) importRequest(name string) (request api.ImportRequest, err error) {
	request = api.ImportRequest{
		Name:                 name,
		Team:                 s.String("team"),
		Instances:            s.Int("instances"),
		VolumeSize:           s.String("volume-size"),
		AllowCollationChange: s.Bool("allow-collation-change"),
		AllowDataLoss:        s.Bool("allow-data-loss"),
		Logical:              s.Bool("logical"),
		Version:              s.Int("postgres-version"),
		Databases:            s.StringSlice("database"),
		SkipExtensions:       s.StringSlice("skip-extension"),
	}

	switch from := s.String("from"); {
	case from == "":
		return request, usageError("--from DSN is required")
	case !strings.ContainsAny(from, "=:"):
		request.Cluster = from
		if !s.IsSet("instances") {
			request.Instances = 0
		}
		return request, nil
	}

	request.Standby, request.Credentials, err = client.ParseSource(s.String("from"))
	if err != nil || request.Credentials[api.SourcePasswordKey] != "" {
		return request, err
	}
	s.slowNotice.Stop()
	prompt := "Password of " + request.Credentials[api.SourceUsernameKey] + " on the source: "
	request.Credentials[api.SourcePasswordKey], err = terminalPrompter{}.Secret(prompt)
	if err != nil {
		return request, model.AsError(err).WithHint("set PGPASSWORD, or add the source to ~/.pgpass")
	}
	return request, nil
}

func (s *session) startImport(ctx context.Context, request api.ImportRequest, plan api.ImportPlan) error {
	if _, err := s.api.Apply(ctx, "import", []byte(plan.Manifest), true); err != nil {
		return err
	}

	if err := s.print(plan, func(w io.Writer) { printImportPlan(w, plan) }); err != nil || s.endsWithPlan() {
		return err
	}
	if err := s.confirm("change the source as listed, and copy it"); err != nil {
		return err
	}

	if err := s.storeImportSecrets(ctx, request, plan); err != nil {
		return err
	}
	s.noteChange(true)
	_, err := s.api.Apply(ctx, "import", []byte(plan.Manifest), false)
	return err
}

func (s *session) storeImportSecrets(ctx context.Context, request api.ImportRequest, plan api.ImportPlan) error {
	if request.Cluster != "" {
		request.StoreSecrets = true
		_, err := s.api.PlanImport(ctx, request)
		return err
	}

	secret := api.Secret{Owner: model.Owner(request.Team), Name: plan.Secret, Data: map[string][]byte{}}
	maps.Copy(request.Credentials, plan.Proof)
	for key, value := range request.Credentials {
		secret.Data[key] = []byte(value)
	}
	_, err := s.api.PutSecrets(ctx, []api.Secret{secret}, false)
	return err
}

// printImportPlan prints the manifest with the rest as comments, so that the output can be applied.
func printImportPlan(w io.Writer, plan api.ImportPlan) {
	fmt.Fprintf(w, "# source: PostgreSQL %s at %s, %s\n", plan.Version, plan.Source, model.FormatBytes(plan.Bytes))
	for _, text := range plan.Creates {
		fmt.Fprintf(w, "# creates on the source: %s\n", text)
	}
	fmt.Fprintf(w, "# stores the credentials in secret %s\n", plan.Secret)
	if len(plan.Proof) > 0 {
		fmt.Fprint(w, "# demands of the source from now on:")
		for _, key := range slices.Sorted(maps.Keys(plan.Proof)) {
			fmt.Fprintf(w, " %s=%s", key, plan.Proof[key])
		}
		fmt.Fprintln(w)
	}
	for _, text := range plan.Warnings {
		fmt.Fprintf(w, "# warning: %s\n", text)
	}
	fmt.Fprint(w, plan.Manifest)
}
