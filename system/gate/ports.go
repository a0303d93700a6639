package gate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

const portsTableName = "pgctl_ports"

// ReservePorts keeps each user in owners from sending TCP packets from the ports of the others, and from those whose
// owner is 0. It replaces all earlier reservations. It fails without nftables or the privilege to use it, and those
// then remain.
//
// Any user can listen on the port of an instance that is restarting. Clients that do not verify the server's name would
// then give their passwords to another cluster's superuser.
//
// Those users can also open only 20 connections a second to the ports in daemon, on any host. They share their address
// with this host's daemon, whose handshakes a flood would displace.
func ReservePorts(owners map[int]model.OSUser, daemon []int) error {
	var ports, users, pairs []nftables.SetElement
	seen := map[model.OSUser]bool{}
	for number, owner := range owners {
		port := binary.BigEndian.AppendUint16(nil, uint16(number))
		user := binary.NativeEndian.AppendUint32(nil, uint32(owner))
		ports = append(ports, nftables.SetElement{Key: port})
		if owner != 0 {
			pairs = append(pairs, nftables.SetElement{Key: slices.Concat(user, port, []byte{0, 0})}) // padded to a register
		}
		if owner != 0 && !seen[owner] {
			seen[owner] = true
			users = append(users, nftables.SetElement{Key: user})
		}
	}

	c := &nftables.Conn{}
	table := &nftables.Table{Family: nftables.TableFamilyINet, Name: portsTableName}
	c.AddTable(table) // deleting a missing table would fail
	c.DelTable(table)
	c.AddTable(table)

	var err error
	in := func(name string, key nftables.SetDatatype, elements []nftables.SetElement, invert bool) expr.Any {
		s := &nftables.Set{Table: table, Name: name, KeyType: key}
		err = errors.Join(err, c.AddSet(s, elements))
		return &expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID, Invert: invert}
	}

	if len(users) > 0 {
		const secondWord = unix.NFT_REG32_01 // of register 1
		rule := []expr.Any{
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 2},
			in("ports", nftables.TypeInetService, ports, false),
			&expr.Meta{Key: expr.MetaKeySKUID, Register: 1},
			in("users", nftables.TypeUID, users, false),
			&expr.Meta{Key: expr.MetaKeySKUID, Register: 1},
			&expr.Payload{DestRegister: secondWord, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 2},
			in("owners", nftables.MustConcatSetType(nftables.TypeUID, nftables.TypeInetService), pairs, true),
			&expr.Verdict{Kind: expr.VerdictDrop},
		}
		chain := c.AddChain(&nftables.Chain{
			Table:    table,
			Name:     "output",
			Type:     nftables.ChainTypeFilter,
			Hooknum:  nftables.ChainHookOutput,
			Priority: nftables.ChainPriorityFilter,
		})
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: rule})

		var guarded []nftables.SetElement
		for _, port := range slices.Compact(slices.Sorted(slices.Values(daemon))) {
			guarded = append(guarded, nftables.SetElement{Key: binary.BigEndian.AppendUint16(nil, uint16(port))})
		}
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: limitConnections(
			in("daemon", nftables.TypeInetService, guarded, false), in("limited", nftables.TypeUID, users, false))})
	}

	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		return fmt.Errorf("reserve the clusters' ports with nftables: %w", err)
	}
	return nil
}

// limitConnections returns a rule that drops excess SYN packets, if register 1 satisfies toPort with their destination
// port and ofUser with their user.
func limitConnections(toPort, ofUser expr.Any) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flagsOffset, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{syn | ack}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{syn}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}, toPort,
		&expr.Meta{Key: expr.MetaKeySKUID, Register: 1}, ofUser,
		&expr.Limit{Type: expr.LimitTypePkts, Rate: 20, Over: true, Unit: expr.LimitTimeSecond, Burst: 5},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
}

// HasReservations reports whether the last ReservePorts is still in effect. Reloading the nftables service ends that.
func HasReservations() bool {
	_, err := (&nftables.Conn{}).ListTableOfFamily(portsTableName, nftables.TableFamilyINet)
	return err == nil
}
