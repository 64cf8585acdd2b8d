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

func (v *VHost) layout(c *fields.Codec) {
	c.Text(&v.Name, &v.Description)
	c.Texts(&v.Tags)
	c.Text(&v.DefaultQueueType)
}

func (u *User) layout(c *fields.Codec) {
	c.Text(&u.Name, &u.PasswordHash, &u.Algorithm)
	c.Texts(&u.Tags)
}

func (p *Permission) layout(c *fields.Codec) {
	c.Text(&p.User, &p.VHost, &p.Configure, &p.Write, &p.Read)
}

func (x *Exchange) layout(c *fields.Codec) {
	c.Text(&x.VHost, &x.Name, &x.Type)
	c.Flags(&x.Durable, &x.AutoDelete, &x.Internal)
	tableLayout(&x.Args, c)
	c.Uint(&x.Version)

	if c.IsDecoding() {
		x.bindings = newBindingSet()
	}
}

func (q *Queue) layout(c *fields.Codec) {
	c.Uint(&q.ID)
	c.Text(&q.VHost, &q.Name)

	// No flag is free, so the later roles set two.
	delayed := q.Role == RoleDelayed || q.Role == RoleCompacted
	recentHistory := q.Role == RoleRecentHistory || q.Role == RoleCompacted || q.Role == RoleFanout
	deduplication := q.Role == RoleDeduplication || q.Role == RoleFanout
	isLeaving, hasArrived := q.Leaving != nil, q.Arrived != 0
	c.Flags(&q.Durable, &q.Exclusive, &q.AutoDelete, &delayed, &recentHistory, &deduplication, &isLeaving, &hasArrived)
	if c.IsDecoding() {
		q.Role = roleOf(delayed, recentHistory, deduplication)
	}

	tableLayout(&q.Args, c)
	c.Uint(&q.Group)
	c.Uint(&q.Owner)
	c.Uint(&q.OwnerConn)

	if isLeaving && c.IsDecoding() {
		q.Leaving = new(Leaving)
	}
	if isLeaving {
		c.Uint(&q.Leaving.To)
		c.Uint(&q.Leaving.Attempt)
	}
	if hasArrived {
		c.Uint(&q.Arrived)
	}
}

func roleOf(delayed, recentHistory, deduplication bool) Role {
	switch {
	case delayed && recentHistory:
		return RoleCompacted
	case delayed:
		return RoleDelayed
	case recentHistory && deduplication:
		return RoleFanout
	case recentHistory:
		return RoleRecentHistory
	case deduplication:
		return RoleDeduplication
	}
	return ClientQueue
}

func (b *Binding) layout(c *fields.Codec) {
	c.Text(&b.VHost, &b.Source, &b.Destination)
	c.Flags(&b.ToExchange)
	c.Text(&b.Key)
	tableLayout(&b.Args, c)

	if c.IsDecoding() {
		b.Args = sortedArgs(b.Args)
	}
}

func (n *Node) layout(c *fields.Codec) {
	c.Uint(&n.Number)
	c.Text(&n.ID)
	c.Text(&n.Name, &n.Addr)
}

func (g *Group) layout(c *fields.Codec) {
	c.Uint(&g.ID)
	c.Texts(&g.Replicas)
}

func (s *Setting) layout(c *fields.Codec) { c.Text(&s.Name, &s.Value) }

func (s *nodeIncarnation) layout(c *fields.Codec) {
	c.Text(&s.Node)
	c.Uint(&s.ID)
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
