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

func webhookGroup() *command {
	return group("webhook", "send events to Slack, Mattermost, Alertmanager or a service of your own",
		webhookSetCommand(), webhookListCommand(), webhookTestCommand(), webhookDeleteCommand())
}

func webhookSetCommand() *command {
	return webhookCommand(&command{
		Name: "set", Usage: "create or change the webhook of a team or of the installation",
		Description: withExamples(
			"Options that you omit stay as they are. A new webhook has the format slack, which Mattermost\n"+
				"shares, and the events error, warning and primary.steady. Its signing key is printed once.",
			"pgctl system webhook set --team acme --url-file -",
			"pgctl system webhook set --installation --url-file url.txt --format alertmanager --events 'error,backup.*'"),
		Effect: modifies,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "url-file", Usage: "read the URL, a secret, from `FILE`; - is standard input"},
			formatFlag("send the events as " + oneOf(api.WebhookFormats...)),
			&cli.StringFlag{Name: "events", Usage: "comma-separated `LIST` of severities and kinds of events"},
			&cli.BoolFlag{Name: "new-key", Usage: "replace the signing key"},
		},
		Prints: []any{api.WebhookResult{}},
	}, setWebhook)
}

func webhookListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list webhooks and how their deliveries go",
		Description: withExamples(
			"Their URLs are secrets, and are not shown.",
			"pgctl system webhook list"),
		Prints: []any{[]api.Webhook{}},
	}, showAction((*client.Client).Webhooks, printWebhooks))
}

func webhookTestCommand() *command {
	return webhookCommand(&command{
		Name: "test", Usage: "send an event and wait until it is delivered",
		Description: withExamples(
			"Fails if the receiver does not accept it.",
			"pgctl system webhook test --team acme"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, testWebhook)
}

func webhookDeleteCommand() *command {
	return webhookCommand(&command{
		Name: "delete", Usage: "delete a webhook",
		Description: withExamples(
			"Its URL and signing key are deleted with it.",
			"pgctl system webhook delete --team acme"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, deleteWebhook)
}

// webhookCommand adds the flags that select one webhook.
func webhookCommand(c *command, do func(context.Context, *session, model.Owner) error) *command {
	c.Flags = append([]cli.Flag{
		teamFlag("the webhook of `TEAM`, which gets the events of its clusters"),
		installationFlag("the webhook that gets the events of all clusters and hosts"),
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

	out, err := s.api.PutWebhook(s.orDryRun(ctx), owner, request)
	if err != nil {
		return err
	}

	s.noteChange(out.Changed)
	verb := "gets"
	if s.Bool("dry-run") && out.Changed {
		verb = "would get"
	}
	return s.print(out, func(w io.Writer) {
		fmt.Fprintf(w, "the webhook of %s %s %s in the format %s\n",
			owner.Describe(), verb, strings.Join(out.Events, ", "), out.Format)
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
			rowf(w, "%s\t%s\t%s\t%d\t%s\t%s\n", h.Owner, orDash(string(h.Format)),
				orDash(strings.Join(h.Events, ",")), h.Pending, delivered, orDash(h.Error))
		}
	})
}

func testWebhook(ctx context.Context, s *session, owner model.Owner) error {
	if !s.Bool("dry-run") {
		s.progressf("waiting for the delivery, which can take 10 s")
	}
	return s.carryOut(ctx, change{
		effect: "send an event to the webhook of " + owner.Describe(),
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.TestWebhook(ctx, owner) },
	})
}

func deleteWebhook(ctx context.Context, s *session, owner model.Owner) error {
	return s.carryOut(ctx, change{
		effect: "delete the webhook of " + owner.Describe(),
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.DeleteWebhook(ctx, owner) },
	})
}
