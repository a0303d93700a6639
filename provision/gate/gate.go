// Package gate turns clients away from servers that are closed, before those have to: with a reset, as from a port where nobody
// listens. A client with several hosts goes on to the next one then, while a refusal by pg_hba.conf ends its attempt; and a server
// starts no process for each. Safety rests on pg_hba.conf. This is a courtesy: where the kernel or the rights do not allow it,
// nothing is turned away.
package gate

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	tableName = "pgctl"
	// blockTimeout is how long clients are turned away without a daemon that renews that: what it knows of a server is old by then.
	blockTimeout = 30 * time.Second
)

// Gate is the way to this host's servers. A nil one turns nobody away.
type Gate struct {
	log                     *slog.Logger
	blocked, hosts4, hosts6 *nftables.Set
	chain                   *nftables.Chain

	mu sync.Mutex
	// conn stays open: to close it after a change waits until no processor can see the former rules any more, some
	// 10 ms that would be part of every change of the leader. It is nil after an error, which may leave answers unread.
	conn  *nftables.Conn
	ports map[uint16][]netip.Addr // that are shut, and for whom they are not
	stale bool                    // the kernel did not take the last change
}

// Open makes the gate: a table of nftables for itself, in which every port is open. nil when that cannot be had here.
func Open(log *slog.Logger) *Gate {
	g := &Gate{log: log, ports: map[uint16][]netip.Addr{}}
	err := g.createTable()
	if err != nil {
		g.disconnect()
		log.Info("clients of closed servers are refused instead of turned away", "why", err)
		return nil
	}
	return g
}

// Run renews what is shut until ctx ends. The next daemon opens all, or time does.
func (g *Gate) Run(ctx context.Context) {
	if g == nil {
		return
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for n := 1; ; n++ {
		select {
		case <-ctx.Done():
			g.mu.Lock()
			g.disconnect()
			g.mu.Unlock()
			return
		case <-ticker.C:
		}
		g.mu.Lock()
		if g.stale || len(g.ports) > 0 && (n%10 == 0 || !g.rulesExist()) {
			g.refresh()
		}
		g.mu.Unlock()
	}
}

// Block turns new connections to a port away, but for those from these addresses and from this host.
func (g *Gate) Block(port int, hosts []string) {
	if g == nil {
		return
	}
	var allowed []netip.Addr
	for _, host := range hosts {
		if a, err := netip.ParseAddr(host); err == nil { // the others are not known to the kernel by name
			allowed = append(allowed, a.Unmap())
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ports[uint16(port)] = allowed
	g.refresh()
}

// Unblock lets everybody through to a port.
func (g *Gate) Unblock(port int) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, blocked := g.ports[uint16(port)]; blocked {
		delete(g.ports, uint16(port))
		g.refresh()
	}
}

// refresh puts what is shut in place of what was, in one step. The caller holds mu.
func (g *Gate) refresh() {
	var err error
	if !g.rulesExist() { // somebody has flushed the rules, as a reload of nftables does
		err = g.createTable()
	}
	if err == nil {
		err = g.replaceSets()
	}
	if err != nil && !g.stale {
		g.log.Warn("clients of closed servers are not turned away, or those of others are for a moment", "error", err)
	}
	if g.stale = err != nil; g.stale {
		g.disconnect()
	}
}

func (g *Gate) dial() (_ *nftables.Conn, err error) {
	if g.conn == nil {
		g.conn, err = nftables.New(nftables.AsLasting())
	}
	return g.conn, err
}

func (g *Gate) disconnect() {
	if g.conn != nil {
		_ = g.conn.CloseLasting() // nothing is buffered that should be sent
		g.conn = nil
	}
}

// rulesExist says whether the rules are there.
func (g *Gate) rulesExist() bool {
	c, err := g.dial()
	if err != nil {
		return true // nobody knows
	}
	rules, err := c.GetRules(g.chain.Table, g.chain)
	if err != nil {
		g.disconnect()
	}
	return err == nil && len(rules) == 2
}

func (g *Gate) replaceSets() error {
	c, err := g.dial()
	if err != nil {
		return err
	}
	sets := map[*nftables.Set][]nftables.SetElement{g.blocked: nil, g.hosts4: nil, g.hosts6: nil}
	seen := map[netip.Addr]bool{}
	for port, hosts := range g.ports {
		sets[g.blocked] = append(sets[g.blocked], nftables.SetElement{Key: binary.BigEndian.AppendUint16(nil, port), Timeout: blockTimeout})
		for _, a := range hosts {
			set := g.hosts4
			if a.Is6() {
				set = g.hosts6
			}
			if !seen[a] {
				sets[set], seen[a] = append(sets[set], nftables.SetElement{Key: a.AsSlice(), Timeout: 2 * blockTimeout}), true
			}
		}
	}
	for set, elements := range sets {
		c.FlushSet(set)
		if err := c.SetAddElements(set, elements); err != nil {
			return err
		}
	}
	return c.Flush()
}

// createTable replaces what is left of an earlier one.
func (g *Gate) createTable() error {
	c, err := g.dial()
	if err != nil {
		return err
	}
	table := &nftables.Table{Family: nftables.TableFamilyINet, Name: tableName}
	c.AddTable(table) // or the deletion would fail
	c.DelTable(table)
	c.AddTable(table)
	set := func(name string, key nftables.SetDatatype) *nftables.Set {
		s := &nftables.Set{Table: table, Name: name, KeyType: key, HasTimeout: true}
		if addErr := c.AddSet(s, nil); addErr != nil && err == nil {
			err = addErr
		}
		return s
	}
	g.blocked, g.hosts4, g.hosts6 = set("shut", nftables.TypeInetService), set("hosts4", nftables.TypeIPAddr), set("hosts6", nftables.TypeIP6Addr)
	if err != nil {
		return err
	}
	g.chain = c.AddChain(&nftables.Chain{
		Table: table, Name: "input", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	c.AddRule(&nftables.Rule{Table: table, Chain: g.chain, Exprs: g.rule(unix.NFPROTO_IPV4, g.hosts4, 12, 4)})
	c.AddRule(&nftables.Rule{Table: table, Chain: g.chain, Exprs: g.rule(unix.NFPROTO_IPV6, g.hosts6, 8, 16)})
	if err := c.Flush(); err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	return nil
}

// rule resets new connections of one protocol, whose source address lies at an offset, unless that is a host's.
func (g *Gate) rule(protocol byte, hosts *nftables.Set, offset, length uint32) []expr.Any {
	const flags, syn, ack = 13, 2, 16 // where they are in the header of TCP, and two of them
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: append([]byte("lo"), make([]byte, unix.IFNAMSIZ-2)...)},
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{protocol}},
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{syn | ack}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{syn}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Lookup{SourceRegister: 1, SetName: g.blocked.Name, SetID: g.blocked.ID},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: length},
		&expr.Lookup{SourceRegister: 1, SetName: hosts.Name, SetID: hosts.ID, Invert: true},
		&expr.Reject{Type: unix.NFT_REJECT_TCP_RST},
	}
}
