package explore

import "hash/maphash"

// permutation renumbers the nodes and their incarnations.
type permutation struct {
	nodes        [maxNodes]uint8 // old to new
	incarnations [9]incarnation
	sets         [256]incarnations
}

// permutations returns all permutations of the given number of nodes.
func permutations(nodes int) []permutation {
	var all []permutation
	var build func(p permutation, at int, taken uint8)
	build = func(p permutation, at int, taken uint8) {
		if at == nodes {
			for l := 1; l <= 2*nodes; l++ {
				p.incarnations[l] = incarnation(int(p.nodes[(l-1)%nodes]) + (l-1)/nodes*nodes + 1)
			}
			for set := range p.sets {
				for l := incarnation(1); int(l) <= 2*nodes; l++ {
					if incarnations(set).has(l) {
						p.sets[set] |= p.incarnations[l].set()
					}
				}
			}
			all = append(all, p)
			return
		}
		for to := range nodes {
			if taken&(1<<to) == 0 {
				q := p
				q.nodes[at] = uint8(to)
				build(q, at+1, taken|1<<to)
			}
		}
	}
	var first permutation
	for i := range first.nodes {
		first.nodes[i] = uint8(i)
	}
	build(first, 0, 0)
	return all
}

func (p *permutation) names(n names) names {
	if n == namesBlock {
		return n
	}
	return n&^255 | names(p.sets[n.members()])
}

func (p *permutation) record(r record) record {
	return r&^0x1e | record(p.incarnations[r>>1&15])<<1
}

func (p *permutation) rule(r *rule) {
	r.primary, r.standbys, r.lost = p.incarnations[r.primary], p.sets[r.standbys], p.sets[r.lost]
}

// apply stores the renumbered s in t.
func (p *permutation) apply(s, t *state, nodes int) {
	*t = *s
	for i := range nodes {
		n := &t.nodes[p.nodes[i]]
		*n = s.nodes[i]
		n.names, n.opNames, n.oldNames = p.names(n.names), p.names(n.opNames), p.names(n.oldNames)
		n.incarnation, n.opJoint = p.incarnations[n.incarnation], p.sets[n.opJoint]
		if n.upNode != 0 {
			n.upNode = p.nodes[n.upNode-1] + 1
		}
		if n.restored != 0 {
			n.restored = p.nodes[n.restored-1] + 1
		}
		for k := range n.end {
			n.wal[k] = p.record(n.wal[k])
		}
		for k := range nodes {
			c := t.conn(int(p.nodes[i]), int(p.nodes[k]))
			*c = *s.conn(i, k)
			c.names, c.incarnation = p.names(c.names), p.incarnations[c.incarnation]
		}
	}
	t.promised = p.sets[s.promised]
	c := &t.store
	p.rule(&c.rule)
	p.rule(&c.next)
	p.rule(&c.joint)
	c.primary = p.incarnations[c.primary]
	c.plan.from = p.incarnations[c.plan.from]
	c.plan.to = p.incarnations[c.plan.to]
	for k := range c.timelines {
		c.timelines[k].primary = p.incarnations[c.timelines[k].primary]
	}
	for k := range t.ackedBy {
		t.ackedBy[k] = p.incarnations[t.ackedBy[k]]
		t.primaries[k] = p.incarnations[t.primaries[k]]
		t.targets[k] = p.incarnations[t.targets[k]]
	}
	t.acked = [maxAcked]acked{}
	for _, a := range s.acked {
		if a.at != 0 {
			t.recordAck(acked{p.record(a.record), a.at})
		}
	}
}

// profile returns a summary of node i that is invariant under renumbering.
func (s *state) profile(i int) uint64 {
	n, c := &s.nodes[i], &s.store
	bits := func(all ...bool) (x uint64) {
		for _, b := range all {
			x <<= 1
			if b {
				x |= 1
			}
		}
		return x
	}
	key := bits(n.hasData, n.primaryDir, n.open, n.waits,
		c.primary == n.incarnation, c.rule.primary == n.incarnation,
		c.rule.standbys.has(n.incarnation), c.next.standbys.has(n.incarnation), c.joint.standbys.has(n.incarnation))
	for _, x := range []uint8{n.role, n.end, n.promise, n.maxTimeline, n.promoted, n.upEpoch, n.op} {
		key = key<<4 | uint64(x&15)
	}
	wal := uint64(0)
	for _, r := range n.wal {
		wal = wal*31 + uint64(r&0xe1)
	}
	return key ^ wal<<37
}

// fingerprint returns a hash that is equal for states that differ only in node numbering: the minimum over
// the permutations that sort the nodes by profile.
func (e *engine) fingerprint(s *state) uint64 {
	var profiles [maxNodes]uint64
	for i := range e.Nodes {
		profiles[i] = s.profile(i)
	}
	least := ^uint64(0)
	var t state
	for k := range e.permutations {
		p := &e.permutations[k]
		var sorted [maxNodes]uint64
		for i := range e.Nodes {
			sorted[p.nodes[i]] = profiles[i]
		}
		ordered := true
		for i := 1; i < e.Nodes; i++ {
			ordered = ordered && sorted[i-1] <= sorted[i]
		}
		if ordered {
			p.apply(s, &t, e.Nodes)
			least = min(least, maphash.Comparable(e.seed, t))
		}
	}
	return least
}
