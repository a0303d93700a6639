package contexts

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
)

// redirectPath is where the provider sends the browser. Providers ignore the port of a loopback address (RFC 8252,
// section 7.3), but compare the path with the registered one.
const redirectPath = "/callback"

// codeLogin calls show with the provider's page, and waits until the provider sends the person's browser to a port of
// this machine.
func codeLogin(ctx context.Context, daemon *client.Client, show func(url string)) (login.Grant, error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return login.Grant{}, err
	}
	defer listener.Close()

	redirectURI := "http://" + listener.Addr().String() + redirectPath
	started, err := daemon.StartCodeLogin(ctx, login.CodeLoginRequest{RedirectURI: redirectURI})
	if err != nil {
		return login.Grant{}, err
	}
	show(started.URL)

	answer, err := awaitRedirect(ctx, listener, started.State)
	if err != nil {
		return login.Grant{}, err
	}
	if answer.Get("code") == "" {
		return login.Grant{}, model.Errorf(model.CodeUnauthorized, "the identity provider refuses the login: %.300q",
			answer.Get("error")+": "+answer.Get("error_description"))
	}
	return daemon.Grant(ctx, login.GrantRequest{
		Code: answer.Get("code"), Verifier: started.Verifier, RedirectURI: redirectURI,
	})
}

// awaitRedirect returns the query of the first request that has state. Other requests come from another login or
// another program, and must not end this login.
func awaitRedirect(ctx context.Context, listener net.Listener, state string) (url.Values, error) {
	answers := make(chan url.Values, 1)
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != redirectPath || r.URL.Query().Get("state") != state {
			http.Error(w, "This is not the login that pgctl waits for.", http.StatusBadRequest)
			return
		}
		fmt.Fprintln(w, "You can close this page. pgctl shows the result in the terminal.")
		select {
		case answers <- r.URL.Query():
		default: // the page was loaded again
		}
	})
	go func() { _ = server.Serve(listener) }() // ends with the shutdown

	defer func() {
		// The page gets a moment to reach the browser, which may also hold a spare connection open.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = server.Shutdown(ctx)
		_ = server.Close()
	}()
	select {
	case answer := <-answers:
		return answer, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
