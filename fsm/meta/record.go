package meta

import (
	"slices"

	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// VHost is a namespace of exchanges, queues and bindings.
type VHost struct {
	Name             string
	Description      string
	Tags             []string
	DefaultQueueType string // for declarations that specify no type
}

// ProtectedTag is the tag of a vhost that operators may not delete.
const ProtectedTag = "protected_from_deletion"

// Protected reports whether operators may not delete the vhost.
func (v *VHost) Protected() bool { return slices.Contains(v.Tags, ProtectedTag) }

// User is a login account. Tags are RabbitMQ's (administrator, monitoring, …).
type User struct {
	Name         string
	PasswordHash string // base64 as in RabbitMQ's definition files; "" refuses every password
	Algorithm    string // HashSHA256 if empty
	Tags         []string
}

// Permission holds the regular expressions for the names that a user may configure, write and read in a
// vhost, as in RabbitMQ.
type Permission struct {
	User, VHost            string
	Configure, Write, Read string
}

// Exchange is the record of a declared exchange.
type Exchange struct {
	VHost, Name, Type             string
	Durable, AutoDelete, Internal bool
	Args                          mq.Table
	// Version changes whenever an entry changes the exchange or its outgoing bindings. Policies and unlogged
	// bindings do not affect it; see SameBindings.
	Version uint64 // index << 12 | number of the operation

	bindings      cow.SetField[*Binding] // outgoing; see BindingsSince
	fanoutQueues  []*Queue               // see FanoutQueues
	policies      appliedPolicies
	effectiveArgs mq.Table // set only if a policy applies
}

// Queue is the record of a declared queue or stream. Its messages are stored in Group.
type Queue struct {
	ID                             mq.QueueID
	VHost, Name                    string
	Durable, Exclusive, AutoDelete bool
	Args                           mq.Table
	Group                          mq.GroupID
	// Owner is the incarnation that holds a transient queue, or 0 for a durable one.
	Owner mq.IncarnationID
	// OwnerConn is the connection on Owner's node that an exclusive queue belongs to.
	OwnerConn uint64
	Role      Role
	Leaving   *Leaving // nil unless a relocation is pending
	// Arrived is the metadata index at which the queue was relocated to its current group, or 0 if it has
	// never been relocated.
	Arrived uint64
	// Redeclared is the metadata index of the latest QueueRedeclare or of a stream's restoration, or 0 if there was none.
	Redeclared uint64
	// PausedMs is the time at which the deliveries were paused, in Unix milliseconds, or 0. See QueuePause.
	PausedMs int64
	// Former has the earlier declarations that are still accepted, the oldest first. See QueueChange.
	Former []mq.FormerDeclaration

	policies      appliedPolicies
	effectiveArgs mq.Table // set only if a policy applies
}

// IsStream reports whether the queue is a stream.
func (q *Queue) IsStream() bool { return q.Group.Streams() }

// Type returns the declared type of the queue: classic, quorum or stream.
func (q *Queue) Type() string {
	if kind, _ := q.Args.String("x-queue-type"); kind != "" {
		return kind
	}
	return "classic"
}

// DeclaresStream reports whether the arguments of a declaration ask for a stream.
func DeclaresStream(args mq.Table) bool { return KindOf(args) == ApplyToStreams }

// Binding connects an exchange to a queue or another exchange. All of its fields form its identity.
type Binding struct {
	VHost, Source, Destination string
	ToExchange                 bool
	Key                        string
	Args                       mq.Table // sorted by key, as RabbitMQ keeps them
}

// Node is a member of the cluster. Number is a short alias for ID, and is never reused.
type Node struct {
	Number uint32
	ID     mq.NodeID
	Name   string
	Addr   string
}

// Group is a Raft group that holds durable queues or streams.
type Group struct {
	ID       mq.GroupID
	Replicas []mq.NodeID
}

// Setting is a cluster-wide named value.
type Setting struct{ Name, Value string }

// nodeIncarnation is the current incarnation of a node.
type nodeIncarnation struct {
	Node mq.NodeID
	ID   mq.IncarnationID
}

func (v *VHost) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, v.Name)
	dst = fields.AppendString(dst, v.Description)
	dst = appendStrings(dst, v.Tags)
	return fields.AppendString(dst, v.DefaultQueueType)
}

func (d *decoder) vhost() *VHost {
	return &VHost{Name: d.Text(), Description: d.Text(), Tags: d.stringList(), DefaultQueueType: d.Text()}
}

func (u *User) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, u.Name)
	dst = fields.AppendString(dst, u.PasswordHash)
	dst = fields.AppendString(dst, u.Algorithm)
	return appendStrings(dst, u.Tags)
}

func (d *decoder) user() *User {
	return &User{Name: d.Text(), PasswordHash: d.Text(), Algorithm: d.Text(), Tags: d.stringList()}
}

func (p *Permission) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, p.User)
	dst = fields.AppendString(dst, p.VHost)
	dst = fields.AppendString(dst, p.Configure)
	dst = fields.AppendString(dst, p.Write)
	return fields.AppendString(dst, p.Read)
}

func (d *decoder) permission() *Permission {
	return &Permission{User: d.Text(), VHost: d.Text(), Configure: d.Text(), Write: d.Text(), Read: d.Text()}
}

func (x *Exchange) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, x.VHost)
	dst = fields.AppendString(dst, x.Name)
	dst = fields.AppendString(dst, x.Type)
	dst = appendFlags(dst, x.Durable, x.AutoDelete, x.Internal)
	dst = appendTable(dst, x.Args)
	return fields.AppendUint(dst, x.Version)
}

func (d *decoder) exchange() *Exchange {
	x := &Exchange{VHost: d.Text(), Name: d.Text(), Type: d.Text(), bindings: newBindingSet()}
	d.flags(&x.Durable, &x.AutoDelete, &x.Internal)
	x.Args = d.table()
	x.Version = d.Uint()
	return x
}

func (q *Queue) appendTo(dst []byte) []byte {
	dst = fields.AppendUint(dst, uint64(q.ID))
	dst = fields.AppendString(dst, q.VHost)
	dst = fields.AppendString(dst, q.Name)
	// The flags for Role, Leaving and Arrived are 0 in older records. No flag is free, so the later roles set two.
	compacted, fanout := q.Role == RoleCompacted, q.Role == RoleFanout
	dst = appendFlags(dst, q.Durable, q.Exclusive, q.AutoDelete, q.Role == RoleDelayed || compacted, q.Role == RoleRecentHistory || compacted || fanout, q.Role == RoleDeduplication || fanout, q.Leaving != nil, q.Arrived != 0)
	dst = appendTable(dst, q.Args)
	dst = fields.AppendUint(dst, uint64(q.Group))
	dst = fields.AppendUint(dst, uint64(q.Owner))
	dst = fields.AppendUint(dst, q.OwnerConn)
	if l := q.Leaving; l != nil {
		dst = fields.AppendUint(fields.AppendUint(dst, uint64(l.To)), l.Attempt)
	}
	if q.Arrived != 0 {
		dst = fields.AppendUint(dst, q.Arrived)
	}
	return dst
}

func (d *decoder) queue() *Queue {
	q := &Queue{ID: mq.QueueID(d.Uint()), VHost: d.Text(), Name: d.Text()}
	var delayed, recentHistory, deduplication, relocating, relocated bool
	d.flags(&q.Durable, &q.Exclusive, &q.AutoDelete, &delayed, &recentHistory, &deduplication, &relocating, &relocated)
	switch {
	case delayed && recentHistory:
		q.Role = RoleCompacted
	case delayed:
		q.Role = RoleDelayed
	case recentHistory && deduplication:
		q.Role = RoleFanout
	case recentHistory:
		q.Role = RoleRecentHistory
	case deduplication:
		q.Role = RoleDeduplication
	}
	q.Args = d.table()
	q.Group = mq.GroupID(d.Uint())
	q.Owner = mq.IncarnationID(d.Uint())
	q.OwnerConn = d.Uint()
	if relocating {
		q.Leaving = &Leaving{To: mq.GroupID(d.Uint()), Attempt: d.Uint()}
	}
	if relocated {
		q.Arrived = d.Uint()
	}
	return q
}

func (b *Binding) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, b.VHost)
	dst = fields.AppendString(dst, b.Source)
	dst = fields.AppendString(dst, b.Destination)
	dst = appendFlags(dst, b.ToExchange)
	dst = fields.AppendString(dst, b.Key)
	return appendTable(dst, b.Args)
}

func (d *decoder) binding() *Binding {
	b := &Binding{VHost: d.Text(), Source: d.Text(), Destination: d.Text()}
	d.flags(&b.ToExchange)
	b.Key = d.Text()
	b.Args = sortedArgs(d.table())
	return b
}

func (n *Node) appendTo(dst []byte) []byte {
	dst = fields.AppendUint(dst, uint64(n.Number))
	dst = fields.AppendString(dst, string(n.ID))
	dst = fields.AppendString(dst, n.Name)
	return fields.AppendString(dst, n.Addr)
}

func (d *decoder) node() *Node {
	return &Node{Number: uint32(d.Uint()), ID: mq.NodeID(d.Text()), Name: d.Text(), Addr: d.Text()}
}

func (g *Group) appendTo(dst []byte) []byte {
	return appendNodeIDs(fields.AppendUint(dst, uint64(g.ID)), g.Replicas)
}

func (d *decoder) group() *Group {
	return &Group{ID: mq.GroupID(d.Uint()), Replicas: d.nodeIDs()}
}

func (s *Setting) appendTo(dst []byte) []byte {
	return fields.AppendString(fields.AppendString(dst, s.Name), s.Value)
}

func (d *decoder) setting() *Setting { return &Setting{Name: d.Text(), Value: d.Text()} }

func (s *nodeIncarnation) appendTo(dst []byte) []byte {
	return fields.AppendUint(fields.AppendString(dst, string(s.Node)), uint64(s.ID))
}

func (d *decoder) nodeIncarnation() *nodeIncarnation {
	return &nodeIncarnation{Node: mq.NodeID(d.Text()), ID: mq.IncarnationID(d.Uint())}
}

// DeclaredAt returns the metadata index at which a queue was declared. If a View at or after that index lacks
// the queue, it was deleted.
func DeclaredAt(id mq.QueueID) uint64 { return uint64(id) >> 12 }

// IsDeleted reports whether the queue was declared and then deleted. A true result is reliable even if the
// View is outdated, unless the queue is an unlogged one of another node that no earlier View had, or a stream that the
// trash keeps; see KeepsStream.
func (v *View) IsDeleted(id mq.QueueID) bool {
	return v.QueueByID(id) == nil && DeclaredAt(id) <= v.index
}

// ChangedAt returns the metadata index at which the exchange was created or its outgoing bindings last
// changed.
func (x *Exchange) ChangedAt() uint64 { return x.Version >> 12 }
