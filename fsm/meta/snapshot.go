package meta

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"

	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// The snapshot format:
//
//	u8 0xB5 | u8 version | uvarint index | varint NowMs | cluster id | uvarint lastNodeNumber
//	vhosts, users, permissions, exchanges, queues, bindings, nodes, incarnations, groups, settings
//	since version 2: topic permissions, policies, tracing
//	since version 3: old passwords
//	since version 4: redeclarations
//	since version 5: parameters, links
//	since version 6: paused queues
//	since version 7: the trash
//	since version 8: former declarations
//
// Each table is a uvarint count followed by its records in key order. Only the newest version is written. Tables
// that an older one lacks are restored as empty.
const (
	snapshotMagic   = 0xB5
	snapshotVersion = 8
)

// AppendTo appends a snapshot of the view. Equal logs give equal bytes.
func (v *View) AppendTo(dst []byte) []byte { return v.encode(dst, func(b []byte) []byte { return b }) }

// WriteTo writes the same bytes as AppendTo, without holding them in memory.
func (v *View) WriteTo(w io.Writer) (written int64, _ error) {
	buffered := bufio.NewWriterSize(w, 64<<10)
	write := func(b []byte) []byte {
		n, _ := buffered.Write(b) // Flush returns the first error
		written += int64(n)
		return b[:0]
	}
	write(v.encode(nil, write))
	return written, buffered.Flush()
}

// encode appends a snapshot. After each record it calls emit, which returns the bytes that it has not consumed.
func (v *View) encode(dst []byte, emit func([]byte) []byte) []byte {
	dst = append(dst, snapshotMagic, snapshotVersion)
	dst = fields.AppendUint(dst, v.index)
	dst = binary.AppendVarint(dst, v.nowMs)
	dst = fields.AppendString(dst, v.clusterID)
	dst = fields.AppendUint(dst, uint64(v.lastNodeNumber))
	dst = appendRecords(dst, emit, v.vhosts)
	dst = appendRecords(dst, emit, v.users)
	dst = appendRecords(dst, emit, v.permissions)
	dst = appendRecords(dst, emit, v.exchanges)
	dst = appendRecords(dst, emit, v.queues, v.internalQueues, v.compactedQueues)
	dst = appendRecords(dst, emit, v.bindings)
	dst = appendRecords(dst, emit, v.nodes)
	dst = appendRecords(dst, emit, v.incarnations)
	dst = appendRecords(dst, emit, v.groups)
	dst = appendRecords(dst, emit, v.settings)
	dst = appendRecords(dst, emit, v.topicPermissions)
	dst = appendRecords(dst, emit, v.policies)
	dst = appendRecords(dst, emit, v.tracing)
	dst = appendRecords(dst, emit, v.oldPasswords)
	dst = appendQueueFields(dst, emit, v.redeclaredQueues(), (*Queue).redeclaredLayout)
	dst = appendRecords(dst, emit, v.parameters)
	dst = appendRecords(dst, emit, v.links)
	dst = appendQueueFields(dst, emit, v.pausedQueues(), (*Queue).pausedLayout)
	dst = appendRecords(dst, emit, v.trash)
	return appendQueueFields(dst, emit, v.changingQueues(), (*Queue).formerLayout)
}

// appendQueueFields appends a table with the fields of some queues that the layout of a Queue lacks.
func appendQueueFields(dst []byte, emit func([]byte) []byte, queues []*Queue, layout func(*Queue, *fields.Codec)) []byte {
	dst = fields.AppendUint(dst, uint64(len(queues)))
	for _, q := range queues {
		dst = emit(fields.Encode(fields.AppendUint(dst, uint64(q.ID)), func(c *fields.Codec) { layout(q, c) }))
	}
	return dst
}

// restoreQueueFields changes the records in place. That is safe because no View shares them yet.
func (s *State) restoreQueueFields(d *fields.Reader, layout func(*Queue, *fields.Codec), isValid func(*Queue) bool) {
	for range d.Count() {
		q := s.queueByID(mq.QueueID(d.Uint()))
		if q == nil {
			d.Fail()
			return
		}

		d.Decode(func(c *fields.Codec) {
			layout(q, c)
			c.Require(isValid(q))
		})
	}
}

func (q *Queue) redeclaredLayout(c *fields.Codec) { c.Uint(&q.Redeclared) }

// redeclaredQueues returns the queues whose Redeclared field is nonzero. Snapshots store that field in a
// separate table, because the queue record has no free flag bit for it.
func (v *View) redeclaredQueues() (queues []*Queue) {
	for q := range valuesOf(&v.queues, nil) {
		if q.Redeclared != 0 {
			queues = append(queues, q)
		}
	}
	return queues
}

func (s *State) restoreRedeclared(d *fields.Reader) {
	s.restoreQueueFields(d, (*Queue).redeclaredLayout, func(*Queue) bool { return true })
}

// DigestVersion identifies the definition of Hash. Hashes of different versions must not be compared.
const DigestVersion = snapshotVersion

// Hash returns a checksum of the view, for comparing nodes.
func (v *View) Hash() uint64 {
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, _ = v.WriteTo(sum) // a hash returns no error
	return sum.Sum64()
}

func (s *State) AppendTo(dst []byte) []byte { return s.View().AppendTo(dst) }

func (s *State) Hash() uint64 { return s.View().Hash() }

// Restore replaces the state with a snapshot written by AppendTo. On error the state is unchanged.
func (s *State) Restore(b []byte) error {
	d := fields.Read(b)
	magic, version := d.Byte(), d.Byte()
	if magic != snapshotMagic || version < 1 || version > snapshotVersion {
		return fmt.Errorf("metadata snapshot begins with %#x, version %d", magic, version)
	}
	restored := New()
	restored.index = d.Uint()
	restored.rulesIndex = restored.index
	restored.nowMs = d.Int()
	restored.clusterID = d.Text()
	restored.lastNodeNumber = uint32(d.Uint())
	restoreRecords(&d, func(v *VHost) { restored.vhosts.put([]byte(v.Name), v) })
	restoreRecords(&d, func(u *User) { restored.users.put([]byte(u.Name), u) })
	restoreRecords(&d, func(p *Permission) { restored.permissions.put(permissionKey(p.User, p.VHost), p) })
	restoreRecords(&d, func(x *Exchange) { restored.exchanges.put(nameKey(x.VHost, x.Name), x) })
	restoreRecords(&d, restored.indexQueue)
	restoreRecords(&d, func(b *Binding) {
		restored.indexBinding(b)
		if x, ok := restored.exchanges.get(nameKey(b.VHost, b.Source)); ok {
			cow.Of(&x.bindings).Put(restored.edit, b)
		}
	})
	restoreRecords(&d, func(x *Node) { restored.nodes.put([]byte(x.ID), x) })
	restoreRecords(&d, func(x *nodeIncarnation) {
		restored.incarnations.put([]byte(x.Node), x)
		restored.incarnationIDs.put(numberKey(uint64(x.ID)), x)
	})
	restoreRecords(&d, func(g *Group) { restored.groups.put(numberKey(uint64(g.ID)), g) })
	restoreRecords(&d, func(x *Setting) { restored.settings.put([]byte(x.Name), x) })
	for _, restoreTables := range tablesSinceVersion2[:version-1] {
		restoreTables(restored, &d)
	}
	if d.Done() != nil {
		return fmt.Errorf("metadata snapshot of %d bytes is malformed", len(b))
	}
	*s = *restored
	return nil
}

// tablesSinceVersion2 has the reader of the tables that each version has added.
var tablesSinceVersion2 = [snapshotVersion - 1]func(*State, *fields.Reader){
	(*State).restoreVersion2Tables,
	(*State).restoreOldPasswords,
	(*State).restoreRedeclared,
	(*State).restoreLinks,
	(*State).restorePaused,
	(*State).restoreTrash,
	(*State).restoreChanging,
}

func (s *State) restoreOldPasswords(d *fields.Reader) {
	restoreRecords(d, func(p *OldPassword) { s.oldPasswords.put([]byte(p.User), p) })
}

func (s *State) restoreLinks(d *fields.Reader) {
	restoreRecords(d, func(p *Parameter) { s.parameters.put(p.key(), p) })
	restoreRecords(d, func(l *Link) { s.links.put(l.ID.key(), l) })
}

func (s *State) restoreTrash(d *fields.Reader) { restoreRecords(d, s.putTrash) }

// restoreVersion2Tables reads the tables of version 2, and recomputes the effective policies.
func (s *State) restoreVersion2Tables(d *fields.Reader) {
	restoreRecords(d, func(p *TopicPermission) {
		s.topicPermissions.put(topicPermissionKey(p.User, p.VHost, p.Exchange), p)
	})
	hasPolicies := map[string]bool{}
	restoreRecords(d, func(p *Policy) {
		hasPolicies[p.VHost] = true
		s.putPolicy(p)
	})
	restoreRecords(d, func(t *Tracing) { s.tracing.put([]byte(t.VHost), t) })
	for _, v := range s.vhosts.list(nil) {
		if hasPolicies[v.Name] {
			s.applyPolicies(v.Name)
		}
	}
	s.changes = nil // the caller compares the Views instead
}

// appendRecords appends the records of several tables as one table.
func appendRecords[T record](dst []byte, emit func([]byte) []byte, tables ...tree[T]) []byte {
	n := 0
	for _, t := range tables {
		n += sizeOf(&t)
	}
	dst = fields.AppendUint(dst, uint64(n))
	for _, t := range tables {
		for r := range valuesOf(&t, nil) {
			dst = emit(fields.Encode(dst, r.layout))
		}
	}
	return dst
}

func restoreRecords[T any, R recordOf[T]](d *fields.Reader, put func(R)) {
	for range d.Count() {
		r := decodeRecord[T, R](d)
		if d.Err() != nil {
			return
		}
		put(r)
	}
}
