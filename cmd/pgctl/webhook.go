package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func webhookCommand() *command {
	return &command{
		Name: "webhook", Usage: "send events to Slack, Mattermost, Alertmanager or a service of your own",
		Subcommands: []*command{
			webhookSubcommand(&command{
				Name: "set", Usage: "create or change the webhook of a team or of the installation",
				Description: withExamples(
					"Options that you omit stay as they are. A new webhook has the format slack, which Mattermost\n"+
						"shares, and the events error, warning and primary.steady. Its signing key is printed once.",
					"pgctl webhook set --team acme --url-file -",
					"pgctl webhook set --installation --url-file url.txt --format alertmanager --events 'error,backup.*'"),
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "url-file", Usage: "read the URL, a secret, from `FILE`; - is standard input"},
					&cli.StringFlag{Name: "format", Usage: "slack, alertmanager or json"},
					&cli.StringFlag{Name: "events", Usage: "comma-separated `LIST` of severities and kinds of events"},
					&cli.BoolFlag{Name: "new-key", Usage: "replace the signing key"},
				},
			}, setWebhook),
			clientCommand(&command{Name: "list", Usage: "list webhooks and how their deliveries go"},
				showAction((*client.Client).Webhooks, printWebhooks)),
			webhookSubcommand(&command{Name: "test", Usage: "send an event and wait until it is delivered"},
				func(ctx context.Context, s *session, owner model.Owner) error {
					s.progressf("waiting for the delivery, which can take 10 s")
					return s.printChanged(s.api.TestWebhook(ctx, owner))
				}),
			webhookSubcommand(&command{Name: "delete", Usage: "delete a webhook"},
				func(ctx context.Context, s *session, owner model.Owner) error {
					return s.printChanged(s.api.DeleteWebhook(ctx, owner))
				}),
		},
	}
}

// webhookSubcommand adds the flags that select one webhook.
func webhookSubcommand(c *command, do func(context.Context, *session, model.Owner) error) *command {
	c.Flags = append([]cli.Flag{
		&cli.StringFlag{Name: "team", Usage: "the webhook of `TEAM`, which gets the events of its clusters"},
		&cli.BoolFlag{Name: "installation", Usage: "the webhook that gets the events of all clusters and hosts"},
	}, c.Flags...)
	return clientCommand(c, func(ctx context.Context, s *session, _ []string) error {
		if s.Bool("installation") == (s.String("team") != "") {
			return usageError("give either --team or --installation")
		}
		return do(ctx, s, s.secretOwner())
	})
}

func setWebhook(ctx context.Context, s *session, owner model.Owner) error {
	request := api.WebhookRequest{Format: api.WebhookFormat(s.String("format")), NewKey: s.Bool("new-key")}
	if s.IsSet("events") {
		request.Events = strings.Split(s.String("events"), ",")
	}
	if s.IsSet("url-file") {
		text, err := readManifest(s.String("url-file"), s.App.Reader)
		if err != nil {
			return err
		}
		request.URL = strings.TrimSpace(string(text))
		if request.URL == "" {
			return usageError("the input has no URL").At("url-file")
		}
	}

	out, err := s.api.PutWebhook(ctx, owner, request)
	if err != nil {
		return err
	}

	return s.print(out, func(w io.Writer) {
		fmt.Fprintf(w, "the webhook of %s gets %s in the format %s\n", owner.Describe(), strings.Join(out.Events, ", "),
			out.Format)
		if out.Key != "" {
			fmt.Fprintln(w, "its signing key is", out.Key)
		}
	})
}

func printWebhooks(s *session, out api.Webhooks) error {
	return s.print(out.Webhooks, func(w io.Writer) {
		fmt.Fprintln(w, "TEAM\tFORMAT\tEVENTS\tPENDING\tLAST DELIVERY\tERROR")
		for _, h := range out.Webhooks {
			delivered := "-"
			if !h.Delivered.IsZero() {
				delivered = formatTime(h.Delivered)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\n", h.Owner, orDash(string(h.Format)),
				orDash(strings.Join(h.Events, ",")), h.Pending, delivered, orDash(h.Error))
		}
	})
}
