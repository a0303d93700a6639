package hosts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"regexp"
	"strings"

	"github.com/pgctl/pgctl/packaging"
)

const netnsDir = "/run/netns/"

// filter is the nftables ruleset of the bridges. It drops packets from interfaces in mute, to interfaces in
// deaf, between the address pairs in cut and service, and new connections to the ports in firewalled. Frozen hosts are
// blocked in both directions, because the kernel would otherwise keep sending TCP acknowledgements for them.
const filter = `table bridge lab {
	set mute { type ifname; }
	set deaf { type ifname; }
	set frozen { type ifname; }
	set suspended { type ifname; }
	set cut { type ipv4_addr . ipv4_addr; }
	set service { type ipv4_addr . ipv4_addr . inet_service; flags interval; }
	set firewalled { type ifname . inet_service; }
	chain loss {
	}
	chain forward {
		type filter hook forward priority 0; policy accept;
		iifname @mute drop
		oifname @deaf drop
		iifname @frozen drop
		oifname @frozen drop
		iifname @suspended oifname != "tap-*" drop
		oifname @suspended iifname != "tap-*" drop
		ip saddr . ip daddr @cut drop
		iifname "h*" oifname "h*" meta protocol ip jump loss
		tcp flags & (syn | ack) == syn oifname . tcp dport @firewalled drop
		meta l4proto { tcp, udp } ip saddr . ip daddr . th dport @service drop
		meta l4proto { tcp, udp } ip saddr . ip daddr . th sport @service drop
	}
}
`

// inNet wraps a command to run in a network namespace. It avoids `ip netns exec`, which hides the cgroup
// mounts.
func inNet(namespace string, command ...string) []string {
	return append([]string{"nsenter", "--net=" + netnsDir + namespace}, command...)
}

// ipBatch runs ip commands in a network namespace.
func ipBatch(ctx context.Context, namespace string, commands ...string) error {
	_, err := runWithInput(ctx, strings.Join(commands, "\n")+"\n", "ip", "-netns", namespace, "-batch", "-")
	return err
}

// nft applies nft commands atomically in the lab's namespace.
func (l *Lab) nft(ctx context.Context, commands ...string) error {
	c := inNet(l.Name, "nft", "-f", "-")
	_, err := runWithInput(ctx, strings.Join(commands, "\n")+"\n", c[0], c[1:]...)
	return err
}

// ChangeFirewall applies nftables commands in the network of h, which has no nft of its own. Heal does not undo them.
// If nft fails, nothing has changed.
func (h Host) ChangeFirewall(ctx context.Context, commands string) error {
	c := inNet(h.namespace, "nft", commands)
	_, err := run(ctx, c[0], c[1:]...)
	return err
}

func bridge(site string) string { return "br-" + site }
func tap(site string) string    { return "tap-" + site }

// createNetwork creates or replaces the lab's namespace, with a bridge and a router port for each site, and
// connects the client.
func (l *Lab) createNetwork(ctx context.Context) error {
	if err := removeNetwork(ctx, l.Name); err != nil {
		return err
	}
	if _, err := run(ctx, "ip", "netns", "add", l.Name); err != nil {
		return err
	}

	commands := []string{"link set lo up"}
	for _, site := range l.sites() {
		commands = append(commands,
			"link add "+bridge(site)+" type bridge forward_delay 0",
			"tuntap add dev "+tap(site)+" mode tap",
			"link set "+tap(site)+" master "+bridge(site)+" up txqueuelen 10000",
			"link set "+bridge(site)+" up",
		)
	}
	if err := ipBatch(ctx, l.Name, commands...); err != nil {
		return err
	}

	if err := l.nft(ctx, filter); err != nil {
		return err
	}
	return l.connect(ctx, l.client())
}

// connect attaches h to its bridge in a new network namespace, so no connection survives a power cycle.
func (l *Lab) connect(ctx context.Context, h Host) error {
	if err := l.unplug(ctx, h); err != nil {
		return err
	}
	if _, err := run(ctx, "ip", "netns", "add", h.namespace); err != nil {
		return err
	}

	if err := ipBatch(ctx, l.Name,
		fmt.Sprintf("link add %s type veth peer name host0 address %s netns %s",
			h.Name, macAddress(h.Address), h.namespace),
		fmt.Sprintf("link set %s master %s up", h.Name, bridge(l.sites()[h.site()])),
	); err != nil {
		return err
	}

	gate := gateway(h.site())
	return ipBatch(ctx, h.namespace,
		"link set lo up",
		fmt.Sprintf("address add %s/24 dev host0", h.Address),
		"link set host0 up",
		fmt.Sprintf("neighbour add %s lladdr %s dev host0 nud permanent", gate, macAddress(gate)),
		fmt.Sprintf("route replace %s dev host0 congctl %s",
			netip.PrefixFrom(h.Address, 24).Masked(), congestionControl),
		fmt.Sprintf("route add default via %s congctl %s", gate, congestionControl),
	)
}

// congestionControl is Debian's default. It affects retransmission timing, so hosts must not inherit the
// machine's setting.
const congestionControl = "cubic"

var networkSetting = regexp.MustCompile(`(?m)^(net\.\S+) = (.+)$`)

// tuneNetwork applies the net.* sysctls of `pgctl up`, which a container is not permitted to set itself.
func (h Host) tuneNetwork(ctx context.Context) error {
	text, err := packaging.Files.ReadFile("sysctl.conf")
	for _, setting := range networkSetting.FindAllStringSubmatch(string(text), -1) {
		c := inNet(h.namespace, "tee", "/proc/sys/"+strings.ReplaceAll(setting[1], ".", "/"))
		_, failure := runWithInput(ctx, setting[2], c[0], c[1:]...)
		err = errors.Join(err, failure)
	}
	return err
}

// unplug deletes the host's link before its namespace, so that peers do not see its connections close.
func (l *Lab) unplug(ctx context.Context, h Host) error {
	if _, err := os.Stat(netnsDir + h.namespace); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := run(ctx, "ip", "-netns", l.Name, "link", "show", "dev", h.Name); err == nil {
		if err := ipBatch(ctx, l.Name, "link delete "+h.Name); err != nil {
			return err
		}
	}
	return removeNetwork(ctx, h.namespace)
}

func removeNetwork(ctx context.Context, namespace string) error {
	if _, err := os.Stat(netnsDir + namespace); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	_, err := run(ctx, "ip", "netns", "delete", namespace)
	return err
}
