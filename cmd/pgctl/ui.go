package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/node/features/ui"
)

func uiCommand() *command {
	return clientCommand(&command{
		Name: "ui", ArgsUsage: "[CLUSTER]", Usage: "open the web console in a browser",
		Description: withExamples(
			"Serves the console on 127.0.0.1 with your credentials until you press Ctrl-C. The printed link\n"+
				"grants your access to anyone who opens it on this machine.",
			"pgctl ui",
			"pgctl ui shop                     # start on the page of a cluster",
			"pgctl ui --port 7480 --no-browser # on a server, for ssh -L 7480:127.0.0.1:7480"),
		Flags: []cli.Flag{
			&cli.UintFlag{Name: "port", Usage: "listen on `PORT`", DefaultText: "any free port"},
			&cli.BoolFlag{Name: "no-browser", Usage: "only print the link"},
		},
		Prints: []any{consoleLink{}},
	}, serveConsole)
}

type consoleLink struct {
	URL string `json:"url"`
}

func serveConsole(ctx context.Context, s *session, args []string) error {
	// The first request reports bad credentials or a wrong name here instead of in the browser.
	if _, err := s.api.Hosts(ctx, client.ReadOptions{}); err != nil {
		return err
	}
	cluster := ""
	if len(args) == 1 {
		cluster = args[0]
		if _, err := s.api.Status(ctx, cluster, client.ReadOptions{}); err != nil {
			return err
		}
	}

	local, err := ui.Listen(s.api, s.Uint("port"), cluster)
	if err != nil {
		return err
	}

	s.progressf("The console is at this link until you press Ctrl-C:")
	link := consoleLink{URL: local.URL()}
	if err := s.print(link, func(w io.Writer) { fmt.Fprintln(w, link.URL) }); err != nil {
		return err
	}
	if !s.Bool("no-browser") {
		openBrowser(local.LaunchURL())
	}
	return local.Serve(ctx)
}

// openBrowser starts the desktop's browser if there is one. The browser outlives pgctl.
func openBrowser(url string) {
	opener := "open"
	if runtime.GOOS != "darwin" {
		opener = "xdg-open"
		if os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "" {
			return
		}
	}

	command := exec.Command(opener, url)
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // out of the reach of Ctrl-C
	_ = command.Start()                                       // the user has the link
}
