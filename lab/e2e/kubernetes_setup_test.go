package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/kubetest"
)

// networkEnv holds the first three bytes of the playground's addresses, if they are not on loopback.
const networkEnv = "PGCTL_E2E_NETWORK"

const (
	routableNetwork = "192.0.2"
	podNetwork      = routableNetwork + ".128/25" // has no host, so only --source-range admits it
	podAddress      = routableNetwork + ".200"
)

// setNetwork begins the creation of a playground on another network, which pgctl dev up then completes.
func (p *playground) setNetwork(network string) error {
	if network == "" {
		return nil
	}
	marker := fmt.Sprintf(`{"pgctlDev": 1, "hosts": 4, "network": %q}`, network)
	return errors.Join(os.Mkdir(p.dir, 0o755), os.Chmod(p.dir, 0o755),
		os.WriteFile(filepath.Join(p.dir, markerFile), []byte(marker), 0o644))
}

// onRoutableNetwork reports whether the playground has addresses that Kubernetes accepts. If not, it runs this test
// binary with args in a new network namespace, with a playground that has them.
func onRoutableNetwork(t testing.TB, args ...string) bool {
	t.Helper()
	if os.Getenv(networkEnv) != "" {
		return true
	}
	kubetest.Prefix(t)
	if !netnsAvailable() {
		t.Skip("requires a network namespace, because Kubernetes refuses loopback addresses")
	}
	script := "ip route add local " + routableNetwork + `.0/24 dev lo && exec "$0" "$@"`
	child := netnsCommand("sh", append([]string{"-c", script, os.Args[0], "-test.timeout=15m"}, args...)...)
	var out strings.Builder
	child.Env = []string{networkEnv + "=" + routableNetwork}
	child.Stdout = &out
	if err := runAlone(child, testbed.binary, t.Name()); err != nil {
		t.Errorf("%v:\n%s", err, &out)
	} else if _, ok := t.(*testing.B); ok {
		fmt.Print(&out)
	}
	return false
}

// kubernetes is an API server with the objects from pgctl system kube manifests. The namespaces prod and staging
// belong to team acme, guests belongs to team other, and default to none.
type kubernetes struct {
	*kubetest.Server
	t    testing.TB
	args []string // of the adapter
	log  *os.File

	operatorCRD bool // instead of that of pgctl system kube manifests
}

func startKubernetes(t testing.TB) *kubernetes {
	t.Helper()
	k := &kubernetes{Server: kubetest.Start(t), t: t}
	dir := t.TempDir()
	for _, team := range []string{"acme", "other"} {
		token := getJSON[api.NewToken](t, "access", "token", "create", "kube-"+team, "--role", "admin", "--team", team)
		if err := os.WriteFile(filepath.Join(dir, team), []byte(token.Text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	args := []string{
		"system", "kube", "manifests", "--kubernetes-name", "test", "--image", "pgctl", "--source-range", podNetwork,
		"--namespace", "prod=acme", "--namespace", "staging=acme", "--namespace", "guests=other",
	}
	objects := k.OperatorCRD()
	k.operatorCRD = objects != ""
	if !k.operatorCRD {
		args = append(args, "--crd")
	}
	for _, name := range []string{"prod", "staging", "guests"} {
		objects += "\n---\napiVersion: v1\nkind: Namespace\nmetadata: {name: " + name + "}"
	}
	k.Must(objects+"\n---\n"+mustRun(t, args...), "apply", "-f", "-")
	k.AwaitCRD()

	var deployment struct {
		Spec struct {
			Template struct {
				Spec struct{ Containers []struct{ Args []string } }
			}
		}
	}
	err := k.Get("/apis/apps/v1/namespaces/pgctl/deployments/pgctl-adapter", &deployment)
	if err == nil {
		k.log, err = os.Create(filepath.Join(t.TempDir(), "adapter.log"))
	}
	if err != nil {
		t.Fatal(err)
	}
	k.args = append(deployment.Spec.Template.Spec.Containers[0].Args, // the last value of a flag counts
		"--ca="+testbed.dir+"/ca.pem", "--token-dir="+dir, "--kubeconfig="+k.Kubeconfig("pgctl", "pgctl-adapter"))
	t.Cleanup(func() {
		if text, _ := os.ReadFile(k.log.Name()); t.Failed() {
			t.Logf("adapter log:\n%s", lastLines(string(text), 80))
		}
		_ = k.log.Close()
	})
	return k
}

// startAdapter starts a replica with the Deployment's arguments and service account, and no other credentials.
func (k *kubernetes) startAdapter(options ...string) (stop func(syscall.Signal)) {
	cmd := exec.Command(testbed.binary, slices.Concat(k.args, options)...)
	cmd.Env = []string{"HOME=/nonexistent"}
	cmd.Stdout = k.log
	cmd.Stderr = k.log
	if err := cmd.Start(); err != nil {
		k.t.Fatal(err)
	}
	stop = func(signal syscall.Signal) { _, _ = cmd.Process.Signal(signal), cmd.Wait() } // harmless a second time
	k.t.Cleanup(func() { stop(syscall.SIGKILL) })
	return stop
}

// resource returns a postgresql resource for the adapter. annotations are in YAML flow style.
func resource(namespace, name string, instances int, annotations string, extra ...string) string {
	return strings.Replace(manifest(name, instances, extra...), "metadata:\n", "metadata:\n  namespace: "+namespace+
		"\n  annotations: {acid.zalan.do/controller: pgctl, "+annotations+"}\n", 1)
}

func (k *kubernetes) apply(objects ...string) {
	k.t.Helper()
	k.Must(strings.Join(objects, "\n---\n"), "apply", "-f", "-")
}

// kubeObject has the fields of interest of all kinds.
type kubeObject struct {
	Metadata struct {
		Name, ResourceVersion string
		Finalizers            []string
		OwnerReferences       []struct{ Kind, Name string }
	}
	Status    struct{ PostgresClusterStatus, Message string }
	Spec      struct{ Ports []struct{ Port int } }
	Data      map[string][]byte
	Endpoints []struct{ Addresses []string }
	Ports     []struct{ Port int }
	Reason    string
	Message   string
	Items     []kubeObject
}

func kubePath(plural, namespace, name string) string {
	prefix := "/api/v1"
	if group, ok := map[string]string{"postgresqls": "acid.zalan.do", "endpointslices": "discovery.k8s.io"}[plural]; ok {
		prefix = "/apis/" + group + "/v1"
	}
	return strings.TrimSuffix(prefix+"/namespaces/"+namespace+"/"+plural+"/"+name, "/")
}

// await polls an object until it exists and satisfies cond, which may be nil.
func (k *kubernetes) await(plural, namespace, name string, cond func(kubeObject) bool) (o kubeObject) {
	k.t.Helper()
	eventually(k.t, plural+" "+namespace+"/"+name, func() (bool, string) {
		o = kubeObject{}
		err := k.Get(kubePath(plural, namespace, name), &o)
		return err == nil && (cond == nil || cond(o)), fmt.Sprintf("%+v, %v", o, err)
	})
	return o
}

func (k *kubernetes) awaitGone(plural, namespace, name string) {
	k.t.Helper()
	eventually(k.t, plural+" "+namespace+"/"+name+" is gone", func() (bool, string) {
		err := k.Get(kubePath(plural, namespace, name), nil)
		return errors.Is(err, kubetest.ErrNotFound), fmt.Sprint(err)
	})
}

// awaitStatus waits for a phase and a message that contains all parts.
func (k *kubernetes) awaitStatus(namespace, name, phase string, parts ...string) {
	k.t.Helper()
	k.awaitMessage(namespace, name, phase, func(message string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(message, part) })
	})
}

// awaitMessage waits for a phase and a matching message. The operator's CRD drops status.message since version 2, which
// leaves the Events, and only the adapter's log in a namespace where it has no rights.
func (k *kubernetes) awaitMessage(namespace, name, phase string, matches func(string) bool) {
	k.t.Helper()
	k.await("postgresqls", namespace, name, func(o kubeObject) bool {
		messages := []string{o.Status.Message}
		if k.operatorCRD && namespace == "default" {
			text, _ := os.ReadFile(k.log.Name()) // without it, nothing matches
			messages = append(messages, string(text))
		} else if k.operatorCRD {
			query := "?fieldSelector=involvedObject.name=" + name + ",reason=" + phase
			var events kubeObject
			_ = k.Get(kubePath("events", namespace, "")+query, &events) // likewise
			for _, e := range events.Items {
				messages = append(messages, e.Message)
			}
		}
		return o.Status.PostgresClusterStatus == phase && slices.ContainsFunc(messages, matches)
	})
}

// addresses returns the endpoints in an EndpointSlice as HOST:PORT.
func (o kubeObject) addresses() (all []string) {
	for _, e := range o.Endpoints {
		all = append(all, net.JoinHostPort(e.Addresses[0], strconv.Itoa(o.Ports[0].Port)))
	}
	return all
}

// dialer connects from a pod's address to the first endpoint of a Service, as kube-proxy would.
func (k *kubernetes) dialer(namespace, service string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		var list kubeObject
		err := k.Get(kubePath("endpointslices", namespace, "")+"?labelSelector=kubernetes.io/service-name="+service, &list)
		for _, slice := range list.Items {
			if addresses := slice.addresses(); len(addresses) > 0 {
				d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(podAddress)}}
				return d.DialContext(ctx, "tcp", addresses[0])
			}
		}
		return nil, errors.Join(err, errors.New("the Service has no endpoints"))
	}
}
