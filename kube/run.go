package kube

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Options are the arguments of [Run].
type Options struct {
	Config
	// Kubeconfig is the path of a kubeconfig file. If it is empty, kubectl's rules apply, then the pod's service account.
	Kubeconfig string
	// API locates the daemons. Its credentials are not used.
	API client.Config
	// TokenDir has a file per team, named after it, with an admin token that is restricted to that team. The daemons
	// thus keep the namespaces of different teams apart. The files may be replaced at any time.
	TokenDir string
	// LeaseDuration is how long other replicas wait for a leader that has stopped renewing its Lease.
	LeaseDuration time.Duration
	Log           *slog.Logger
}

// Run runs the adapter, whenever this replica is the leader, until ctx is done. It fails only for invalid options, and
// waits out any outage of either API.
func Run(ctx context.Context, o Options) error {
	if err := o.Check(); err != nil {
		return err
	}
	if o.LeaseDuration < time.Second {
		return model.Invalid("lease-duration", "must be at least 1s")
	}
	if info, err := os.Stat(o.TokenDir); err != nil || !info.IsDir() {
		return model.Invalid("token-dir", "%q is not a directory", o.TokenDir).
			WithHint("it needs a file per team, with a token from pgctl access token create NEW-TOKEN --role admin --team TEAM")
	}

	klog.SetSlogLogger(o.Log)
	kubernetes, err := connect(o.Kubeconfig, o.API.UserAgent)
	if err != nil {
		return model.Invalid("kubeconfig", "%w", err)
	}

	teams := map[string]*client.Client{}
	for _, team := range o.Teams {
		if teams[team] != nil {
			continue
		}
		teams[team], err = teamClient(o.API, filepath.Join(o.TokenDir, team))
		if err != nil {
			return err
		}
		defer teams[team].Close()
	}

	host, _ := os.Hostname() // only tells people which pod leads
	l := &lease{
		client: kubernetes.Resource(leases.resource).Namespace(o.Namespace), identity: host + "_" + rand.Text(),
		duration: o.LeaseDuration, log: o.Log,
	}
	o.Log.Info("waiting for the lease", "namespace", o.Namespace, "identity", l.identity)
	l.run(ctx, func(ctx context.Context) { newAdapter(o.Config, kubernetes, teams, o.Log).run(ctx) })
	return nil
}

func connect(kubeconfig, userAgent string) (dynamic.Interface, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = kubeconfig
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{})
	config, err := loader.ClientConfig()
	if err != nil {
		return nil, err
	}

	// The loss of a host moves many primaries at once, and the default of 5 requests per second would delay their
	// EndpointSlices. All retries back off, and the API server has its own flow control.
	config.QPS = -1
	config.UserAgent = userAgent
	return dynamic.NewForConfig(config)
}

// maxSilence is how long the host of a daemon may fail to acknowledge packets.
const maxSilence = 5 * time.Second

// daemonDialer opens connections that fail soon after the daemon's host has lost power or its network. Requests to it
// would otherwise occupy all workers until their passes time out.
var daemonDialer = net.Dialer{
	Timeout:         2 * time.Second,
	KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: maxSilence / 2, Interval: time.Second},
	Control: func(_, _ string, conn syscall.RawConn) error {
		return conn.Control(func(fd uintptr) { // some sandboxes lack the option; keepalives then take a little longer
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(maxSilence.Milliseconds()))
		})
	},
}

// teamClient returns a client that reads tokenFile for each request, because the kubelet updates mounted Secrets.
func teamClient(config client.Config, tokenFile string) (*client.Client, error) {
	config.Cert = ""
	config.Key = ""
	config.Token = ""
	config.Dial = daemonDialer.DialContext
	config.TokenSource = func(context.Context, string) (string, error) {
		text, err := os.ReadFile(tokenFile)
		if err != nil {
			return "", model.Errorf(model.CodeUnauthorized, "the adapter has no token for the team: %w", err)
		}
		return strings.TrimSpace(string(text)), nil
	}
	return client.New(config)
}
