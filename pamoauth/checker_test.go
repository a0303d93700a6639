package pamoauth

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
)

const (
	validInfo = `{"uid":"bob","realm":"/employees","expires_in":3600}`
	someToken = "a.Secret+token/=="

	pass model.Code = ""
	deny            = model.CodeUnauthorized
	fail            = model.CodeUnavailable
)

func checkerOf(config Config) *Checker { return &Checker{Config: func() Config { return config }} }

func tokenInfoAt(url string) Config {
	return Config{TokenInfo: url + "/tokeninfo?access_token= uid realm=/employees"}
}

// tokenInfo returns a checker that asks handler, and the number of requests.
func tokenInfo(t testing.TB, handler http.HandlerFunc) (*Checker, *atomic.Int32) {
	requests := new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		handler(w, r)
	}))
	t.Cleanup(s.Close)
	return checkerOf(tokenInfoAt(s.URL)), requests
}

func answer(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

// expect checks the verdict on a login, and that its error is fit for a log.
func expect(t *testing.T, c *Checker, user, token string, want model.Code) {
	t.Helper()
	err := (&Server{Checker: c}).check(t.Context(), attempt{user, "192.0.2.1", token})
	if (err == nil) != (want == pass) || (err != nil && model.CodeOf(err) != want) {
		t.Fatalf("got %v, want code %q", err, want)
	}
	if text := fmt.Sprint(err); (len(token) > 8 && strings.Contains(text, token[:8])) || len(text) > 400 ||
		strings.ContainsAny(text, "\r\n") {
		t.Fatalf("the error is not fit for a log: %q", text)
	}
}

func TestMalformedTokensCauseNoRequest(t *testing.T) {
	c, requests := tokenInfo(t, answer(200, validInfo))
	for _, token := range []string{
		"", "a&uid=x", "a%26", "a#", "../", "..", "a b", "a\r\nHost: x", "a\x00", "a=b", "=", "ä", "a?",
		strings.Repeat("a", maxTokenSize+1),
	} {
		expect(t, c, "bob", token, deny)
	}
	if requests.Load() != 0 {
		t.Errorf("%d requests", requests.Load())
	}
}

func TestTokenIsEscaped(t *testing.T) {
	c, _ := tokenInfo(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "access_token=..%2Fa%2Bb%3D" {
			answer(200, validInfo)(w, r)
		}
	})
	expect(t, c, "bob", "../a+b=", pass)
}

func TestTokenInfoResponses(t *testing.T) {
	with := func(old, new string) string { return strings.Replace(validInfo, old, new, 1) }
	extra := func(member string) string { return with("}", ","+member+"}") }
	for name, test := range map[string]struct {
		status int
		body   string
		want   model.Code
	}{
		"valid":             {200, validInfo, pass},
		"escaped value":     {200, with("/emp", `\/emp`), pass},
		"expired":           {200, with("3600", "0"), deny},
		"negative expiry":   {200, with("3600", "-1"), deny},
		"expiry as string":  {200, with("3600", `"3600"`), deny},
		"no expiry":         {200, with("expires_in", "x"), deny},
		"inactive":          {200, extra(`"active":false`), deny},
		"bound to a key":    {200, extra(`"cnf":{"jkt":"x"}`), deny},
		"wrong realm":       {200, with("/employees", "/services"), deny},
		"no realm":          {200, with("realm", "Realm"), deny},
		"realm array":       {200, with(`"/employees"`, `["/employees"]`), deny},
		"realm number":      {200, with(`"/employees"`, `1`), deny},
		"realm null":        {200, with(`"/employees"`, `null`), deny},
		"realm nested":      {200, with(`"realm":"/employees"`, `"x":{"realm":"/employees"}`), deny},
		"no uid":            {200, with("uid", "UID"), deny},
		"other uid":         {200, with("bob", "alice"), deny},
		"long uid":          {200, with("bob", strings.Repeat("b", 5000)), deny},
		"uid with newline":  {200, with("bob", `bob\n`), deny},
		"duplicate last":    {200, extra(`"uid":"eve"`), fail},
		"duplicate first":   {200, with("{", `{"uid":"eve",`), fail},
		"escaped duplicate": {200, with("{", `{"u\u0069d":"eve",`), fail},
		"trailing data":     {200, validInfo + "{}", fail},
		"BOM":               {200, "\ufeff" + validInfo, fail},
		"invalid UTF-8":     {200, extra("\"x\":\"\xff\""), fail},
		"deep":              {200, extra(`"x":` + strings.Repeat("[", 20000) + strings.Repeat("]", 20000)), fail},
		"too large":         {200, validInfo + strings.Repeat(" ", maxResponseSize), fail},
		"HTML":              {200, "<html>" + someToken, fail},
		"empty":             {200, "", fail},
		"401":               {401, validInfo, deny},
		"403":               {403, validInfo, deny},
		"404":               {404, validInfo, deny},
		"429":               {429, validInfo, fail},
		"500":               {500, validInfo, fail},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := tokenInfo(t, answer(test.status, test.body))
			expect(t, c, "bob", someToken, test.want)
		})
	}
}

func TestNamesMustBeIdentical(t *testing.T) {
	long := strings.Repeat("b", 63)
	for uid, user := range map[string]string{
		"Bob": "bob", `zo\u00eb`: "zoe\u0308", `b\u043eb`: "bob", "bob ": "bob", long + "x": long,
		`b\ud800`: "b\ufffd", "postgres": "postgres",
	} {
		c, _ := tokenInfo(t, answer(200, strings.Replace(validInfo, "bob", uid, 1)))
		expect(t, c, user, someToken, deny)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("followed") }))
	defer other.Close()
	for _, status := range []int{301, 302, 307, 308} {
		c, _ := tokenInfo(t, http.RedirectHandler(other.URL, status).ServeHTTP)
		expect(t, c, "bob", someToken, fail)
	}
}

func TestBrokenConnections(t *testing.T) {
	for _, echo := range []bool{false, true} {
		c, _ := tokenInfo(t, func(w http.ResponseWriter, r *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			if echo {
				fmt.Fprintf(conn, "%s\r\n\r\n", r.RequestURI)
			}
			conn.Close()
		})
		expect(t, c, "bob", someToken, fail)
	}
}

func TestHangsAreBounded(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	for _, sendHeader := range []bool{false, true} {
		c, _ := tokenInfo(t, func(w http.ResponseWriter, r *http.Request) {
			if sendHeader {
				answer(200, validInfo)(w, r)
				_ = http.NewResponseController(w).Flush()
			}
			<-r.Context().Done()
		})
		wg.Go(func() {
			if _, err := c.Identify(context.Background(), "", someToken); err == nil || model.CodeOf(err) != fail {
				t.Errorf("got %v", err)
			}
		})
	}
	wg.Wait()
}

func TestTLS(t *testing.T) {
	start := func(config *tls.Config) (url, ca string) {
		s := httptest.NewUnstartedServer(answer(200, validInfo))
		s.TLS = config
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	}
	at := func(url, ca string) *Checker {
		config := tokenInfoAt(url)
		config.CA = ca
		return checkerOf(config)
	}
	url, ca := start(nil)
	c := at(url, ca)
	expect(t, c, "bob", someToken, pass)
	expect(t, at(url, ""), "bob", someToken, fail)
	expect(t, at(strings.Replace(url, "127.0.0.1", "localhost", 1), ca), "bob", someToken, fail)
	obsolete := &tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}
	expect(t, at(start(obsolete)), "bob", someToken, fail)

	late := newHTTPClient(ca)
	late.Transport.(guardedTransport).TLSClientConfig.Time = func() time.Time { return time.Now().AddDate(200, 0, 0) }
	c.provider.http = late
	expect(t, c, "bob", "another"+someToken, fail)

	_, err := newHTTPClient("").Get("http://192.0.2.1/keys")
	if err == nil || !strings.Contains(err.Error(), "use https") {
		t.Errorf("plain HTTP: %v", err)
	}
}

func TestCache(t *testing.T) {
	var status atomic.Int32
	c, requests := tokenInfo(t, func(w http.ResponseWriter, r *http.Request) {
		body := validInfo
		if r.FormValue("access_token") == "short" {
			body = strings.Replace(body, "3600", "10", 1)
		}
		answer(int(status.Load()), body)(w, r)
	})
	now := time.Now()
	c.now = func() time.Time { return now }
	for n, step := range []struct {
		after       time.Duration
		status      int32
		user, token string
		want        model.Code
		requests    int32
	}{
		{0, 500, "bob", "long", fail, 1},
		{0, 200, "bob", "long", pass, 2}, // a failure is not remembered
		{0, 200, "bob", "short", pass, 3},
		{9 * time.Second, 401, "bob", "short", pass, 3},
		{0, 401, "eve", "short", deny, 3},
		{time.Second, 401, "bob", "short", deny, 4}, // expired
		{49 * time.Second, 500, "bob", "long", pass, 4},
		{time.Second, 500, "bob", "long", fail, 5}, // no stale answers
		{0, 200, "bob", "long", pass, 6},
	} {
		now = now.Add(step.after)
		status.Store(step.status)
		if expect(t, c, step.user, step.token, step.want); requests.Load() != step.requests {
			t.Fatalf("step %d: %d requests, want %d", n, requests.Load(), step.requests)
		}
	}
	stricter := Config{TokenInfo: c.Config().TokenInfo + " group=dba"}
	c.Config = func() Config { return stricter }
	expect(t, c, "bob", "long", deny)
	c.Config = func() Config { return Config{} }
	expect(t, c, "bob", "long", fail)
}

func TestRateLimitPerAddress(t *testing.T) {
	c, requests := tokenInfo(t, answer(401, ""))
	now := time.Now()
	c.now = func() time.Time { return now }
	for n := range 2 * sourceBurst {
		_, _ = c.Identify(t.Context(), "192.0.2.66", fmt.Sprint("guess", n))
	}
	if requests.Load() != sourceBurst {
		t.Errorf("%d requests", requests.Load())
	}
	expect(t, c, "bob", someToken, deny) // from another address, so the provider is asked
}

func TestInvalidSettings(t *testing.T) {
	registry := settings.NewRegistry(Settings()...)
	for _, test := range [][3]string{
		{"pam_configuration", "https://x/?t=", "must be a URL, the claim"},
		{"pam_configuration", "https://x/?t= realm=/a", "must be a URL, the claim"},
		{"pam_configuration", "https://x/?t= uid realm:/a", `"realm:/a" is not CLAIM=VALUE`},
		{"pam_configuration", "https://x/?t= uid a=1 a=2", "given twice"},
		{"pam_configuration", "https://x uid", "needs a path or query"},
		{"pam_configuration", "https://x/# uid", "fragment"},
		{"pam_configuration", "http://x/?t= uid", "must use https"},
		{"oidc.issuer", "https://me:secret@x", "without credentials"},
		{"oidc.ca", "ca.pem", "PEM"},
	} {
		value, _ := json.Marshal(test[1])
		if _, err := registry.Normalize(test[0], value); err == nil || !strings.Contains(err.Error(), test[2]) {
			t.Errorf("%s = %s: %v", test[0], test[1], err)
		}
	}
}

func FuzzParsers(f *testing.F) {
	f.Add(validInfo)
	f.Add("https://x/?t= uid realm=/a")
	f.Add(requestMagic + "\x00\x00\x00\x01a\x00\x00\x00\x00\xff\xff\xff\xff")
	f.Fuzz(func(t *testing.T, text string) {
		_, _, _ = parseTokenInfo(text)
		_, _ = readLogin(strings.NewReader(text))
		var plain map[string]any
		c, err := parseClaims([]byte(text))
		if err == nil && (json.Unmarshal([]byte(text), &plain) != nil || len(plain) != len(c)) {
			t.Fatalf("accepted %q as %v", text, c)
		}
	})
}
