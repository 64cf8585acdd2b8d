package meta

import (
	"encoding/binary"
	"fmt"
	"hash/crc64"

	"warren/internal/fields"
)

// A snapshot:
//
//	u8 0xB5 | u8 version | uvarint index | varint NowMs | cluster id | uvarint nodesUsed
//	then vhosts, users, permissions, exchanges, queues, bindings, nodes, runs, groups, settings,
//	and from version 2 on topic permissions, policies, tracing, from version 3 on old passwords,
//	from version 4 on redeclarations, and in version 5 parameters and links,
//	each as uvarint count and the records in the order of their keys
//
// A snapshot of version 1 was written when there were none of the last three,
// and is read as one that holds none of them: that is the state that it was
// taken of. Version 3 is written only if there are old passwords: every member can read the
// others while a cluster is upgraded, and all know old passwords before there is one.
// Version 4 is written only if a queue was redeclared, and version 5 only if there is a parameter
// or a link, for the same reason.
const (
	snapshotMagic               = 0xB5
	snapshotVersion             = 2
	snapshotVersionOldPasswords = 3
	snapshotVersionRedeclared   = 4
	snapshotVersionLinks        = 5
	snapshotVersionMax          = snapshotVersionLinks
	snapshotVersionMin          = 1
)

// record is what a table of a snapshot holds.
type record interface{ appendTo(dst []byte) []byte }

// AppendTo appends the whole view: a snapshot. Equal logs give equal bytes.
func (v *View) AppendTo(dst []byte) []byte {
	version, redeclared := byte(snapshotVersion), v.redeclaredQueues()
	switch {
	case v.HasLinks():
		version = snapshotVersionLinks
	case len(redeclared) > 0:
		version = snapshotVersionRedeclared
	case v.oldPasswords.len() > 0:
		version = snapshotVersionOldPasswords
	}
	dst = append(dst, snapshotMagic, version)
	dst = fields.AppendUint(dst, v.index)
	dst = binary.AppendVarint(dst, v.nowMs)
	dst = fields.AppendString(dst, v.clusterID)
	dst = fields.AppendUint(dst, uint64(v.nodesUsed))
	dst = appendRecords(dst, v.vhosts)
	dst = appendRecords(dst, v.users)
	dst = appendRecords(dst, v.permissions)
	dst = appendRecords(dst, v.exchanges)
	dst = appendRecords(dst, v.queues, v.internal)
	dst = appendRecords(dst, v.bindings)
	dst = appendRecords(dst, v.nodes)
	dst = appendRecords(dst, v.incarnations)
	dst = appendRecords(dst, v.groups)
	dst = appendRecords(dst, v.settings)
	dst = appendRecords(dst, v.topicPermissions)
	dst = appendRecords(dst, v.policies)
	dst = appendRecords(dst, v.tracing)
	if version >= snapshotVersionOldPasswords {
		dst = appendRecords(dst, v.oldPasswords)
	}
	if version >= snapshotVersionRedeclared {
		dst = fields.AppendUint(dst, uint64(len(redeclared)))
		for _, q := range redeclared {
			dst = fields.AppendUint(fields.AppendUint(dst, uint64(q.ID)), q.Redeclared)
		}
	}
	if version >= snapshotVersionLinks {
		dst = appendRecords(appendRecords(dst, v.parameters), v.links)
	}
	return dst
}

// redeclaredQueues returns the queues that have a Redeclared. A queue's own record has no flag left for it.
func (v *View) redeclaredQueues() (all []*Queue) {
	for q := range v.queues.each(nil) {
		if q.Redeclared != 0 {
			all = append(all, q)
		}
	}
	return all
}

// restoreRedeclared reads what version 4 added.
func (s *State) restoreRedeclared(d *decoder) {
	for range d.Count() {
		q, index := s.queueByID(d.queueID()), d.Uint()
		if q == nil {
			d.Fail()
			return
		}
		q.Redeclared = index // no View has this record yet
	}
}

// DigestVersion names what Hash takes of a view. Nodes of different versions
// must not be compared. It stays for old passwords, redeclarations and links: no older build can have any.
const DigestVersion = snapshotVersion

// Hash is a checksum of the whole view, to compare nodes with.
func (v *View) Hash() uint64 {
	return crc64.Checksum(v.AppendTo(nil), crc64.MakeTable(crc64.ECMA))
}

// AppendTo appends the whole state; see View.AppendTo.
func (s *State) AppendTo(dst []byte) []byte { return s.View().AppendTo(dst) }

// Hash is a checksum of the whole state.
func (s *State) Hash() uint64 { return s.View().Hash() }

// Restore replaces the state with what AppendTo wrote. After an error the
// state is as it was.
func (s *State) Restore(b []byte) error {
	d := decoder{fields.Read(b)}
	magic, version := d.Byte(), d.Byte()
	if magic != snapshotMagic || version < snapshotVersionMin || version > snapshotVersionMax {
		return fmt.Errorf("metadata snapshot begins with %#x, version %d", magic, version)
	}
	n := New()
	n.index = d.Uint()
	n.nowMs = d.Int()
	n.clusterID = d.Text()
	n.nodesUsed = uint32(d.Uint())
	restoreRecords(&d, (*decoder).vhost, func(v *VHost) { n.vhosts.put([]byte(v.Name), v) })
	restoreRecords(&d, (*decoder).user, func(u *User) { n.users.put([]byte(u.Name), u) })
	restoreRecords(&d, (*decoder).permission, func(p *Permission) { n.permissions.put(permissionKey(p.User, p.VHost), p) })
	restoreRecords(&d, (*decoder).exchange, func(x *Exchange) { n.exchanges.put(nameKey(x.VHost, x.Name), x) })
	restoreRecords(&d, (*decoder).queue, n.indexQueue)
	restoreRecords(&d, (*decoder).binding, func(b *Binding) {
		n.indexBinding(b)
		if x, ok := n.exchanges.get(nameKey(b.VHost, b.Source)); ok {
			x.bindings.Put(n.edit, b)
		}
	})
	restoreRecords(&d, (*decoder).node, func(x *Node) { n.nodes.put([]byte(x.ID), x) })
	restoreRecords(&d, (*decoder).nodeIncarnation, func(x *nodeIncarnation) {
		n.incarnations.put([]byte(x.Node), x)
		n.incarnationIDs.put(numberKey(uint64(x.ID)), x)
	})
	restoreRecords(&d, (*decoder).group, func(g *Group) { n.groups.put(numberKey(uint64(g.ID)), g) })
	restoreRecords(&d, (*decoder).setting, func(x *Setting) { n.settings.put([]byte(x.Name), x) })
	if version >= 2 {
		n.restoreAdministration(&d)
	}
	if version >= snapshotVersionOldPasswords {
		restoreRecords(&d, (*decoder).oldPassword, func(p *OldPassword) { n.oldPasswords.put([]byte(p.User), p) })
	}
	if version >= snapshotVersionRedeclared {
		n.restoreRedeclared(&d)
	}
	if version >= snapshotVersionLinks {
		restoreRecords(&d, (*decoder).parameter, func(p *Parameter) { n.parameters.put(p.key(), p) })
		restoreRecords(&d, (*decoder).link, func(l *Link) { n.links.put(l.ID.key(), l) })
	}
	if d.Done() != nil {
		return fmt.Errorf("metadata snapshot of %d bytes is malformed", len(b))
	}
	*s = *n
	return nil
}

// restoreAdministration reads what version 2 added, and works out again what
// policies come to.
func (s *State) restoreAdministration(d *decoder) {
	restoreRecords(d, (*decoder).topicPermission, func(p *TopicPermission) {
		s.topicPermissions.put(topicPermissionKey(p.User, p.VHost, p.Exchange), p)
	})
	hasPolicies := map[string]bool{}
	restoreRecords(d, (*decoder).policy, func(p *Policy) {
		hasPolicies[p.VHost] = true
		s.putPolicy(p)
	})
	restoreRecords(d, (*decoder).tracing, func(t *Tracing) { s.tracing.put([]byte(t.VHost), t) })
	for _, v := range s.vhosts.list(nil) {
		if hasPolicies[v.Name] {
			s.applyPolicies(v.Name)
		}
	}
	s.changes = nil // whoever restores compares the views
}

// appendRecords appends the records of some tables as one.
func appendRecords[T record](dst []byte, tables ...tree[T]) []byte {
	n := 0
	for _, t := range tables {
		n += t.len()
	}
	dst = fields.AppendUint(dst, uint64(n))
	for _, t := range tables {
		for r := range t.each(nil) {
			dst = r.appendTo(dst)
		}
	}
	return dst
}

func restoreRecords[T any](d *decoder, read func(*decoder) T, put func(T)) {
	for range d.Count() {
		r := read(d)
		if d.Err() != nil {
			return
		}
		put(r)
	}
}
