package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/miekg/dns"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

const (
	resolverAddress = "127.0.0.1:53"   // in the client network
	haproxyAddress  = "127.0.0.1:5010" // a second HAProxy would silently share the port of the one before Patroni
	dnsPort         = "7453"
)

// startTool runs a network tool with a configuration in the client network until end is called. The path of the
// configuration file follows flags.
func (r *run) startTool(ctx context.Context, name, config string, flags ...string) (end func(), err error) {
	path, err := harness.NetworkTool(name)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(r.dir, name+".conf")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(r.dir, name+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()

	running, cancel := context.WithCancel(ctx)
	c := r.Lab.ClientCommand(running, slices.Concat([]string{path}, flags, []string{file})...)
	c.Stdout = log
	c.Stderr = log
	if err := c.Start(); err != nil {
		cancel()
		return nil, err
	}

	return func() {
		cancel()
		_ = c.Wait() // killed by cancel
	}, nil
}

// dsnFor returns a connection string that names only address, and does not make the driver look for the primary.
func (r *run) dsnFor(ctx context.Context, address string) (string, error) {
	password, err := r.api.Password(ctx, r.cluster, user)
	u := url.URL{
		Scheme:   "postgres",
		User:     url.UserPassword(user, password.Password),
		Host:     address,
		Path:     database,
		RawQuery: "sslmode=require",
	}
	return u.String(), err
}

func (r *run) dnsNames(ctx context.Context) (zone string, names api.DNSNames, err error) {
	all, err := r.api.DNS(ctx)
	for _, n := range all.Clusters {
		if n.Cluster == r.cluster {
			return all.Zone, n, nil
		}
	}
	return "", names, errors.Join(err, fmt.Errorf("cluster %s has no DNS names", r.cluster))
}

// dnsServers returns the DNS addresses of all daemons.
func (env *Env) dnsServers() (servers []string) {
	for _, h := range env.Lab.Hosts() {
		servers = append(servers, net.JoinHostPort(h.Address.String(), dnsPort))
	}
	return servers
}

// viaDNS gives the writer only the primary's name. It resolves that through Unbound, which knows all daemons.
func viaDNS(ctx context.Context, r *run) (dsn string, end func(), err error) {
	zone, names, err := r.dnsNames(ctx)
	if err != nil {
		return "", nil, err
	}
	dsn, err = r.dsnFor(ctx, net.JoinHostPort(names.Primary, strconv.Itoa(names.Port)))
	if err != nil {
		return "", nil, err
	}

	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return r.Lab.Dial(ctx, network, resolverAddress)
	}}
	r.lookup = func(ctx context.Context, host string) ([]string, error) { return resolver.LookupHost(ctx, host+".") }
	end, err = r.startTool(ctx, "unbound", harness.UnboundConfig(resolverAddress, zone, r.dnsServers()), "-d", "-c")
	return dsn, end, err
}

// viaHAProxy gives the writer only the address of HAProxy, which finds the primary with Patroni's health check.
func viaHAProxy(ctx context.Context, r *run) (dsn string, end func(), err error) {
	s, err := r.observe(ctx)
	if err != nil {
		return "", nil, err
	}
	dsn, err = r.dsnFor(ctx, haproxyAddress)
	if err != nil {
		return "", nil, err
	}

	var addresses []string
	for _, m := range s.members {
		addresses = append(addresses, m.host.Address.String())
	}
	config := harness.HAProxyConfig(haproxyAddress, "/primary", addresses, s.detail.Cluster.Status.Port)
	end, err = r.startTool(ctx, "haproxy", config, "-db", "-f")
	return dsn, end, err
}

// cutFromAllHosts partitions the primary's host from all others, but not from the client and its resolver. Its daemon
// never learns of the failover, and must stop naming the old primary.
func cutFromAllHosts(ctx context.Context, r *run) error {
	_, names, err := r.dnsNames(ctx)
	if err != nil {
		return err
	}

	cut := r.primaryHost()
	others := slices.DeleteFunc(r.Lab.Hosts(), func(h hosts.Host) bool { return h.Name == cut.Name })
	if err := r.Lab.Cut(ctx, cut, others, hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}

	return r.poll(ctx, "SERVFAIL from "+cut.Name, func(ctx context.Context) error {
		conn, err := r.Lab.Dial(ctx, "udp", net.JoinHostPort(cut.Address.String(), dnsPort))
		if err != nil {
			return err
		}
		defer conn.Close()

		query := new(dns.Msg).SetQuestion(dns.Fqdn(names.Primary), dns.TypeA)
		reply, _, err := new(dns.Client).ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
		if err == nil && reply.Rcode != dns.RcodeServerFailure {
			err = fmt.Errorf("got %v", reply)
		}
		return err
	})
}
