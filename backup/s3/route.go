package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/url"
	"os"
	"path/filepath"

	"github.com/minio/minio-go/v7"
	"golang.org/x/net/http/httpproxy"
)

// Route is what the environment of a process says about the way to S3. The daemon hands its own to the processes that
// work for it, since they inherit no environment. A proxy's URL may contain a password.
type Route struct {
	HTTPProxy  string `json:"httpProxy,omitempty"`
	HTTPSProxy string `json:"httpsProxy,omitempty"`
	NoProxy    string `json:"noProxy,omitempty"`
	CA         string `json:"ca,omitempty"` // PEM certificates that are trusted besides the operating system's
}

// HostRoute returns the route of this process, from HTTP_PROXY, HTTPS_PROXY, NO_PROXY, SSL_CERT_FILE and SSL_CERT_DIR.
func HostRoute() Route {
	proxies := httpproxy.FromEnvironment()
	route := Route{HTTPProxy: proxies.HTTPProxy, HTTPSProxy: proxies.HTTPSProxy, NoProxy: proxies.NoProxy}

	files := []string{os.Getenv("SSL_CERT_FILE")}
	for _, dir := range filepath.SplitList(os.Getenv("SSL_CERT_DIR")) {
		entries, _ := os.ReadDir(dir) // crypto/x509 skips what it cannot read, too
		for _, e := range entries {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	route.CA = certificatesIn(files)
	return route
}

// certificatesIn returns each certificate in some PEM files once. It leaves out all else, such as a private key.
func certificatesIn(files []string) string {
	var all []byte
	seen := map[string]bool{}
	for _, file := range files {
		text, _ := os.ReadFile(file) // see HostRoute
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "CERTIFICATE" && !seen[string(block.Bytes)] {
				seen[string(block.Bytes)] = true
				all = append(all, pem.EncodeToMemory(block)...)
			}
		}
	}
	return string(all)
}

// transport returns one that takes the route. If ca is not empty, it trusts nothing else.
func (r Route) transport(ca string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}

	transport.MaxIdleConnsPerHost = 64 // what a restore has in flight

	proxies := httpproxy.Config{HTTPProxy: r.HTTPProxy, HTTPSProxy: r.HTTPSProxy, NoProxy: r.NoProxy}
	proxyFor := proxies.ProxyFunc()
	transport.Proxy = func(request *http.Request) (*url.URL, error) { return proxyFor(request.URL) }
	transport.OnProxyConnectResponse = checkTunnel

	var roots *x509.CertPool // nil loads the operating system's when they are needed
	switch {
	case ca != "":
		roots = x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(ca)) // the handshake reports an empty pool
	case r.CA != "":
		system, _ := x509.SystemCertPool() // a host need not have any
		roots = cmp.Or(system, x509.NewCertPool())
		roots.AppendCertsFromPEM([]byte(r.CA))
	}
	transport.TLSClientConfig.RootCAs = roots
	return transport, nil
}

// checkTunnel gives a type to the refusal of a proxy, which net/http would report as plain text.
func checkTunnel(_ context.Context, proxy *url.URL, _ *http.Request, answer *http.Response) error {
	if answer.StatusCode == http.StatusOK {
		return nil
	}
	return statusError{"the proxy " + proxy.Host, answer.StatusCode}
}
