package main

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/kube"
)

func kubeGroup() *command {
	return &command{
		Name: "kube", Usage: "let Kubernetes resources declare clusters",
		Subcommands: []*command{
			{
				Name: "manifests", Usage: "print the Kubernetes objects that install the adapter",
				Description: withExamples(
					"Prints RBAC rules and a Deployment, with the daemons' addresses and the CA certificate of the\n"+
						"current context. You add the Secret pgctl-adapter-tokens, with a token for each team.",
					"pgctl system kube manifests --kubernetes-name prod --namespace shop=acme --image IMAGE | kubectl apply -f -"),
				Flags: kubeFlags(
					&cli.StringFlag{Name: "image", Usage: "container `IMAGE` built from packaging/Containerfile"},
					&cli.BoolFlag{Name: "crd", Usage: "include a CRD; only if the Zalando operator is not installed"}),
				Prints: []any{kube.List{}},
				Run:    kubeManifests,
			},
			{
				Name: "run", Usage: "run the adapter",
				Description: withExamples(
					"Creates a cluster for each postgresql resource with the annotation acid.zalan.do/controller: pgctl,\n"+
						"and maintains its Services, EndpointSlices and Secrets. Several replicas elect a leader.",
					"pgctl system kube run --kubernetes-name prod --namespace shop=acme --token-dir tokens"),
				Flags: kubeFlags(
					&cli.StringFlag{Name: "token-dir", Usage: "`DIR` with a file per team: an admin token of that team"},
					&cli.StringFlag{Name: "kubeconfig", Usage: "kubeconfig `FILE` (default: kubectl's, or the pod's)"},
					durationFlag("lease-duration", 15*time.Second,
						"`DURATION` after which another replica replaces a leader that has failed")),
				Run: kubeRun,
			},
		},
	}
}

func kubeFlags(more ...cli.Flag) []cli.Flag {
	return slices.Concat([]cli.Flag{
		&cli.StringFlag{Name: "kubernetes-name", Usage: "permanent `NAME` of the Kubernetes cluster, for its sources"},
		&cli.StringSliceFlag{Name: "namespace", Usage: "serve a namespace, whose clusters a team owns: `NAMESPACE=TEAM`"},
		&cli.StringSliceFlag{Name: "source-range", Usage: "`CIDR` block of the pods; added to allowedSourceRanges"},
		&cli.StringFlag{Name: "own-namespace", Value: "pgctl", Usage: "`NAMESPACE` of the adapter itself"},
	}, more, someClientFlags("output", "context", "address", "ca", "config"))
}

func kubeConfig(s *session) (config kube.Config, api client.Config, err error) {
	config = kube.Config{
		Name:         s.String("kubernetes-name"),
		SourceRanges: s.StringSlice("source-range"),
		Namespace:    s.String("own-namespace"),
	}
	config.Teams, err = kube.ParseTeams(s.StringSlice("namespace"))
	if err != nil {
		return config, api, err
	}
	api, err = clientConfig(s.Context)
	return config, api, err
}

func kubeManifests(_ context.Context, s *session, _ []string) error {
	config, api, err := kubeConfig(s)
	if err != nil {
		return err
	}
	if s.String("image") == "" {
		return usageError("an image is required").At("image").WithHint("build one from packaging/Containerfile")
	}
	ca, err := os.ReadFile(api.CA)
	if err != nil {
		return usageError("cannot read the CA certificate: %w", err).At("ca")
	}

	d := kube.Deployment{
		Config:    config,
		Image:     s.String("image"),
		Addresses: api.Addresses,
		CA:        string(ca),
		CRD:       s.Bool("crd"),
	}
	if s.format != "json" {
		return d.WriteManifests(s.App.Writer)
	}

	list, err := d.List()
	if err != nil {
		return err
	}
	return s.print(list, nil)
}

func kubeRun(ctx context.Context, s *session, _ []string) error {
	config, api, err := kubeConfig(s)
	if err != nil {
		return err
	}
	return kube.Run(ctx, kube.Options{
		Config:        config,
		API:           api,
		Kubeconfig:    s.String("kubeconfig"),
		TokenDir:      s.String("token-dir"),
		LeaseDuration: s.Duration("lease-duration"),
		Log:           slog.New(slog.NewTextHandler(s.App.ErrWriter, nil)),
	})
}
