package meta

import (
	"iter"
	"slices"

	"warren/internal/cow"
	"warren/mq"
)

// View is the metadata as it was after one entry of the log. It never changes
// and is safe for concurrent use; so are the records it hands out, which must
// not be written to.
type View struct {
	index     uint64
	nowMs     int64
	clusterID string
	nodesUsed uint32 // the highest node number ever given out

	vhosts         tree[*VHost]
	users          tree[*User]
	oldPasswords   tree[*OldPassword]
	permissions    tree[*Permission]
	exchanges      tree[*Exchange]
	queues         tree[*Queue]
	queueIDs       numberedQueues // including internal queues
	internal       tree[*Queue]
	queueGroups    numberedQueues
	leaving        numberedQueues
	bindings       tree[*Binding] // by source
	bindingsTo     tree[*Binding] // by destination
	nodes          tree[*Node]
	incarnations   tree[*nodeIncarnation] // by node
	incarnationIDs tree[*nodeIncarnation]
	groups         tree[*Group]
	settings       tree[*Setting]

	topicPermissions tree[*TopicPermission]
	policies         tree[*Policy]
	rankedPolicies   tree[policyRanking]
	tracing          tree[*Tracing]

	parameters tree[*Parameter]
	links      tree[*Link]
}

// Index is the log index of the last entry that is in the view.
func (v *View) Index() uint64 { return v.index }

// NowMs is the latest time that a leader has put into the log.
func (v *View) NowMs() int64 { return v.nowMs }

// Initialized reports whether ClusterInit has been applied.
func (v *View) Initialized() bool { return v.clusterID != "" }

// ClusterID names the cluster; "" before ClusterInit.
func (v *View) ClusterID() string { return v.clusterID }

// VHost returns a vhost, nil if there is none.
func (v *View) VHost(name string) *VHost { return find(v.vhosts, []byte(name)) }

// VHosts goes through the vhosts by name.
func (v *View) VHosts() iter.Seq[*VHost] { return v.vhosts.each(nil) }

// User returns a user, nil if there is none.
func (v *View) User(name string) *User { return find(v.users, []byte(name)) }

// Users goes through the users by name.
func (v *View) Users() iter.Seq[*User] { return v.users.each(nil) }

// Permission returns what a user may do in a vhost, nil if it has no access.
func (v *View) Permission(user, vhost string) *Permission {
	return find(v.permissions, permissionKey(user, vhost))
}

// Permissions goes through all permissions by user and vhost.
func (v *View) Permissions() iter.Seq[*Permission] { return v.permissions.each(nil) }

// TopicPermission returns which routing keys a user may use at an exchange,
// nil if all.
func (v *View) TopicPermission(user, vhost, exchange string) *TopicPermission {
	if v.topicPermissions.len() == 0 {
		return nil // a publish need not even make the key
	}
	return find(v.topicPermissions, topicPermissionKey(user, vhost, exchange))
}

// TopicPermissions goes through all topic permissions by user, vhost and exchange.
func (v *View) TopicPermissions() iter.Seq[*TopicPermission] {
	return v.topicPermissions.each(nil)
}

// Policy returns a policy, nil if there is none.
func (v *View) Policy(vhost, name string) *Policy {
	return find(v.policies, policyKey(vhost, false, name))
}

// Policies goes through the policies of a vhost by name.
func (v *View) Policies(vhost string) iter.Seq[*Policy] {
	return v.policies.each(policyPrefix(vhost, false))
}

// OperatorPolicy returns an operator policy, nil if there is none.
func (v *View) OperatorPolicy(vhost, name string) *Policy {
	return find(v.policies, policyKey(vhost, true, name))
}

// OperatorPolicies goes through the operator policies of a vhost by name.
func (v *View) OperatorPolicies(vhost string) iter.Seq[*Policy] {
	return v.policies.each(policyPrefix(vhost, true))
}

// Tracing reports whether a vhost's messages are traced.
func (v *View) Tracing(vhost string) bool { return find(v.tracing, []byte(vhost)) != nil }

// Exchange returns an exchange, nil if there is none.
func (v *View) Exchange(vhost, name string) *Exchange {
	return find(v.exchanges, nameKey(vhost, name))
}

// EachExchange goes through the exchanges of a vhost by name.
func (v *View) EachExchange(vhost string) iter.Seq[*Exchange] {
	return v.exchanges.each(vhostPrefix(vhost))
}

// Queue returns a queue by its name, nil if there is none.
func (v *View) Queue(vhost, name string) *Queue { return find(v.queues, nameKey(vhost, name)) }

// QueueByID returns a queue, nil if it is gone.
func (v *View) QueueByID(id mq.QueueID) *Queue {
	q, _ := v.queueIDs.Find(numberedQueue{id: id})
	return q.queue
}

// EachQueue goes through the queues of a vhost by name.
func (v *View) EachQueue(vhost string) iter.Seq[*Queue] {
	return v.queues.each(vhostPrefix(vhost))
}

// QueuesOf goes through the queues that live in a group by age.
func (v *View) QueuesOf(g mq.GroupID) iter.Seq[*Queue] {
	return queuesOf(&v.queueGroups, g)
}

// QueueCount is the number of queues in all vhosts.
func (v *View) QueueCount() int { return v.queues.len() }

// QueueCountIn is the number of queues in a vhost.
func (v *View) QueueCountIn(vhost string) int { return v.queues.count(vhostPrefix(vhost)) }

// ExchangeCount is the number of exchanges in all vhosts.
func (v *View) ExchangeCount() int { return v.exchanges.len() }

// BindingCount is the number of bindings in all vhosts, without the implicit
// ones of default exchanges.
func (v *View) BindingCount() int { return v.bindings.len() }

// BindingsFrom goes through the bindings of a source exchange: those to
// queues by queue name, then those to exchanges. The default exchange's
// implicit bindings are not among them.
func (v *View) BindingsFrom(vhost, exchange string) iter.Seq[*Binding] {
	return v.bindings.each(fromPrefix(vhost, exchange))
}

// Bound reports whether there is a binding with this identity.
func (v *View) Bound(b Binding) bool {
	b.Args = sortedArgs(b.Args)
	return find(v.bindings, fromKey(&b)) != nil
}

// BindingsToQueue goes through the bindings of a destination queue.
func (v *View) BindingsToQueue(vhost, queue string) iter.Seq[*Binding] {
	return v.bindingsTo.each(toPrefix(vhost, queue, false))
}

// BindingsToExchange goes through the bindings of a destination exchange.
func (v *View) BindingsToExchange(vhost, exchange string) iter.Seq[*Binding] {
	return v.bindingsTo.each(toPrefix(vhost, exchange, true))
}

// EachBinding goes through the bindings of a vhost by source.
func (v *View) EachBinding(vhost string) iter.Seq[*Binding] {
	return v.bindings.each(vhostPrefix(vhost))
}

// Nodes returns the nodes by number.
func (v *View) Nodes() []*Node {
	nodes := slices.Collect(v.nodes.each(nil))
	slices.SortFunc(nodes, func(a, b *Node) int { return int(a.Number) - int(b.Number) })
	return nodes
}

// NodeByID returns a node, nil if it is not a member.
func (v *View) NodeByID(id mq.NodeID) *Node { return find(v.nodes, []byte(id)) }

// Incarnation returns the current incarnation of a node, and whether it has one.
func (v *View) Incarnation(node mq.NodeID) (mq.IncarnationID, bool) {
	if s := find(v.incarnations, []byte(node)); s != nil {
		return s.ID, true
	}
	return 0, false
}

// IncarnationNode returns the node whose current incarnation is id. It returns false if that
// incarnation has ended.
func (v *View) IncarnationNode(id mq.IncarnationID) (mq.NodeID, bool) {
	if s := find(v.incarnationIDs, numberKey(uint64(id))); s != nil {
		return s.Node, true
	}
	return "", false
}

// Groups returns the Raft groups of queues and of streams, by ID.
func (v *View) Groups() []Group {
	groups := make([]Group, 0, v.groups.len())
	for g := range v.groups.each(nil) {
		groups = append(groups, *g)
	}
	return groups
}

// Group returns a Raft queue group, nil if there is none.
func (v *View) Group(id mq.GroupID) *Group { return find(v.groups, numberKey(uint64(id))) }

// Setting returns a cluster setting, and whether it is set.
func (v *View) Setting(name string) (string, bool) {
	if s := find(v.settings, []byte(name)); s != nil {
		return s.Value, true
	}
	return "", false
}

// Settings goes through the cluster settings by name.
func (v *View) Settings() iter.Seq[*Setting] { return v.settings.each(nil) }

func find[T any](t tree[*T], key []byte) *T {
	v, _ := t.get(key)
	return v
}

// With is the View that an operation would lead to, for those who want to know what it does
// before they do it. The View itself stays as it is: what both have in common they share.
func (v *View) With(op Op) (*View, Result) {
	s := &State{
		edit: new(cow.Edit), index: v.index + 1, nowMs: v.nowMs, clusterID: v.clusterID, nodesUsed: v.nodesUsed,
		vhosts: thaw(v.vhosts), users: thaw(v.users), oldPasswords: thaw(v.oldPasswords), permissions: thaw(v.permissions), exchanges: thaw(v.exchanges),
		queues: thaw(v.queues), queueIDs: v.queueIDs, queueGroups: v.queueGroups, leaving: v.leaving, internal: thaw(v.internal),
		bindings: thaw(v.bindings), bindingsTo: thaw(v.bindingsTo), nodes: thaw(v.nodes), incarnations: thaw(v.incarnations), incarnationIDs: thaw(v.incarnationIDs),
		groups: thaw(v.groups), settings: thaw(v.settings),
		topicPermissions: thaw(v.topicPermissions), policies: thaw(v.policies), rankedPolicies: thaw(v.rankedPolicies), tracing: thaw(v.tracing),
		parameters: thaw(v.parameters), links: thaw(v.links),
	}
	s.stamp = s.index << 12
	r := s.apply(op)
	s.deleteOrphans()
	return s.View(), r
}
