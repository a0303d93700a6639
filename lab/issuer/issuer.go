// Package issuer runs a real OpenID Connect provider, the npm package oidc-provider, for tests.
// scripts/install-test-deps installs it. Its login page accepts any name, which becomes the claim sub.
package issuer

import (
	"bufio"
	"bytes"
	_ "embed"
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/drivers"
)

// The provider's clients. The public ones, ClientID, "other" and "minimal", use the device flow. CodeClientID and
// ConfidentialID may use only the code flow, and ConfidentialID has IntrospectionSecret as its secret.
const (
	ClientID            = "pgctl"
	CodeClientID        = "browser"
	ConfidentialID      = "confidential"
	IntrospectionID     = "daemon"
	IntrospectionSecret = "s3cret +/%"
)

//go:embed issuer.mjs
var program string

// Start runs the provider on a loopback port until the test ends, and returns its URL. The code flow may redirect to
// /callback on any loopback port, and to redirects.
func Start(t testing.TB, redirects ...string) string {
	t.Helper()
	testscope.NeedsServer(t)
	if _, err := os.Stat(filepath.Join(drivers.CacheDir(), "node_modules/oidc-provider")); err != nil {
		t.Skip("oidc-provider is not installed; run scripts/install-test-deps node")
	}

	var stderr bytes.Buffer
	args := []string{"--input-type=module", "-e", program, drivers.CacheDir()}
	node := exec.Command("node", append(args, redirects...)...)
	node.Stderr = &stderr
	stdin, _ := node.StdinPipe() // pipes fail only after Start
	stdout, _ := node.StdoutPipe()
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = stdin.Close()
		_ = node.Wait()
	})

	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if address, ok := strings.CutPrefix(lines.Text(), "issuer "); ok {
			return address
		}
	}
	t.Fatalf("the issuer did not start: %v\n%s", node.Wait(), &stderr)
	return ""
}

var (
	formAction  = regexp.MustCompile(`<form[^>]* action="([^"]+)"`)
	hiddenInput = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)
)

// Approve does what a person does with the link of a login: confirm, sign in and consent. In the code flow, it also
// follows the redirect to the client.
func Approve(t testing.TB, link, name string) {
	t.Helper()
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar}

	response, err := browser.Get(link)
	for range 10 {
		page := read(t, response, err)
		if strings.Contains(page, "Sign-in Success") || response.Request.URL.Query().Has("code") {
			return
		}

		action := formAction.FindStringSubmatch(page)
		if action == nil {
			t.Fatalf("unexpected page of the issuer:\n%s", page)
		}
		form := url.Values{"login": {name}, "password": {"any"}}
		for _, input := range hiddenInput.FindAllStringSubmatch(page, -1) {
			form.Set(input[1], html.UnescapeString(input[2]))
		}
		target, _ := response.Request.URL.Parse(html.UnescapeString(action[1]))
		response, err = browser.PostForm(target.String(), form)
	}
	t.Fatal("the issuer keeps showing forms")
}

// Tokens is the result of a login.
type Tokens struct {
	Access string `json:"access_token"`
	ID     string `json:"id_token"`
}

// Login signs a person in with the device flow. With an audience, which must be a URI, the access token is a JWT;
// otherwise it is opaque.
func Login(t testing.TB, issuer, client, name, audience string) (tokens Tokens) {
	t.Helper()
	form := url.Values{"client_id": {client}, "scope": {"openid"}}
	if audience != "" {
		form.Set("resource", audience)
	}
	post := func(path string, into any) {
		response, err := http.PostForm(issuer+path, form)
		body := read(t, response, err)
		if response.StatusCode != http.StatusOK || json.Unmarshal([]byte(body), into) != nil {
			t.Fatalf("%s: %s", path, body)
		}
	}

	var device struct {
		Code string `json:"device_code"`
		Link string `json:"verification_uri_complete"`
	}
	post("/device/auth", &device)
	Approve(t, device.Link, name)

	form.Set("grant_type", "urn:ietf:params:oauth:grant-type:device_code")
	form.Set("device_code", device.Code)
	post("/token", &tokens)
	return tokens
}

func read(t testing.TB, response *http.Response, err error) string {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
