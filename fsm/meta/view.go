package meta

import (
	"iter"
	"slices"

	"warren/internal/cow"
	"warren/mq"
)

// View is an immutable copy of the metadata at one log index. It is safe for concurrent use. The records that
// it returns must not be modified.
type View struct {
	index          uint64
	nowMs          int64
	clusterID      string
	lastNodeNumber uint32 // the highest node number ever assigned
	rulesIndex     uint64 // see RulesIndex
	level          int    // the value of LevelSetting, which the message path reads often
	revision       uint64 // the number of calls of WithUnlogged that led to this View; 0 if it has only the log

	vhosts           tree[*VHost]
	users            tree[*User]
	oldPasswords     tree[*OldPassword]
	permissions      tree[*Permission]
	exchanges        tree[*Exchange]
	queues           tree[*Queue]
	queueIDs         queueSet // including internal queues
	internalQueues   tree[*Queue]
	compactedQueues  tree[*Queue]
	queueGroups      queueSet
	relocatingQueues queueSet
	bindings         tree[*Binding] // by source
	bindingsByDest   tree[*Binding]
	nodes            tree[*Node]
	incarnations     tree[*nodeIncarnation] // by node
	incarnationIDs   tree[*nodeIncarnation]
	groups           tree[*Group]
	settings         tree[*Setting]

	topicPermissions tree[*TopicPermission]
	policies         tree[*Policy]
	rankedPolicies   tree[policyRanking]
	tracing          tree[*Tracing]

	parameters tree[*Parameter]
	links      tree[*Link]

	trash      tree[*TrashEntry]
	trashIndex tree[*TrashEntry]
}

// Index returns the index of the last entry that the view includes. In a cluster that has been a standby, it
// may exceed that entry's index in the Raft log; see SiteChange.
func (v *View) Index() uint64 { return v.index }

// NowMs returns the latest leader timestamp in the log.
func (v *View) NowMs() int64 { return v.nowMs }

// Initialized reports whether ClusterInit has been applied.
func (v *View) Initialized() bool { return v.clusterID != "" }

// ClusterID returns the cluster's ID, or "" before ClusterInit.
func (v *View) ClusterID() string { return v.clusterID }

// VHost returns a vhost, or nil.
func (v *View) VHost(name string) *VHost { return findRecord(v.vhosts, []byte(name)) }

// VHosts iterates over the vhosts by name.
func (v *View) VHosts() iter.Seq[*VHost] { return valuesOf(&v.vhosts, nil) }

// User returns a user, or nil.
func (v *View) User(name string) *User { return findRecord(v.users, []byte(name)) }

// Users iterates over the users by name.
func (v *View) Users() iter.Seq[*User] { return valuesOf(&v.users, nil) }

// Permission returns a user's permissions in a vhost, or nil if the user has no access.
func (v *View) Permission(user, vhost string) *Permission {
	return findRecord(v.permissions, permissionKey(user, vhost))
}

// Permissions iterates over all permissions by user and vhost.
func (v *View) Permissions() iter.Seq[*Permission] { return valuesOf(&v.permissions, nil) }

// TopicPermission returns a user's topic permission for an exchange, or nil if all routing keys are allowed.
func (v *View) TopicPermission(user, vhost, exchange string) *TopicPermission {
	if sizeOf(&v.topicPermissions) == 0 {
		return nil // avoids building the key on the publish path
	}
	return findRecord(v.topicPermissions, topicPermissionKey(user, vhost, exchange))
}

// TopicPermissions iterates over all topic permissions by user, vhost and exchange.
func (v *View) TopicPermissions() iter.Seq[*TopicPermission] {
	return valuesOf(&v.topicPermissions, nil)
}

// Policy returns a policy, or nil.
func (v *View) Policy(vhost, name string) *Policy {
	return findRecord(v.policies, policyKey(vhost, false, name))
}

// Policies iterates over the policies of a vhost by name.
func (v *View) Policies(vhost string) iter.Seq[*Policy] {
	return valuesOf(&v.policies, policyPrefix(vhost, false))
}

// OperatorPolicy returns an operator policy, or nil.
func (v *View) OperatorPolicy(vhost, name string) *Policy {
	return findRecord(v.policies, policyKey(vhost, true, name))
}

// OperatorPolicies iterates over the operator policies of a vhost by name.
func (v *View) OperatorPolicies(vhost string) iter.Seq[*Policy] {
	return valuesOf(&v.policies, policyPrefix(vhost, true))
}

// Tracing reports whether a vhost's messages are traced.
func (v *View) Tracing(vhost string) bool { return findRecord(v.tracing, []byte(vhost)) != nil }

// Exchange returns an exchange, or nil.
func (v *View) Exchange(vhost, name string) *Exchange {
	return findRecord(v.exchanges, nameKey(vhost, name))
}

// EachExchange iterates over the exchanges of a vhost by name.
func (v *View) EachExchange(vhost string) iter.Seq[*Exchange] {
	return valuesOf(&v.exchanges, vhostPrefix(vhost))
}

// Queue returns a queue, or nil.
func (v *View) Queue(vhost, name string) *Queue { return findRecord(v.queues, nameKey(vhost, name)) }

// QueueByID returns a queue, or nil.
func (v *View) QueueByID(id mq.QueueID) *Queue {
	q, _ := cow.Of(&v.queueIDs).Find(queueSetItem{id: id})
	return q.queue
}

// EachQueue iterates over the queues of a vhost by name.
func (v *View) EachQueue(vhost string) iter.Seq[*Queue] {
	return valuesOf(&v.queues, vhostPrefix(vhost))
}

// QueuesOf iterates over the queues of a group, oldest first.
func (v *View) QueuesOf(g mq.GroupID) iter.Seq[*Queue] {
	return queuesOf(&v.queueGroups, g)
}

// QueueCount returns the number of queues in all vhosts.
func (v *View) QueueCount() int { return sizeOf(&v.queues) }

// QueueCountIn returns the number of queues in a vhost.
func (v *View) QueueCountIn(vhost string) int { return countKeys(&v.queues, vhostPrefix(vhost)) }

// ExchangeCount returns the number of exchanges in all vhosts.
func (v *View) ExchangeCount() int { return sizeOf(&v.exchanges) }

// BindingCount returns the number of bindings in all vhosts, excluding the implicit bindings of default
// exchanges.
func (v *View) BindingCount() int { return sizeOf(&v.bindings) }

// BindingsFrom iterates over the bindings of a source exchange: first those to queues, then those to
// exchanges. It excludes the default exchange's implicit bindings.
func (v *View) BindingsFrom(vhost, exchange string) iter.Seq[*Binding] {
	return valuesOf(&v.bindings, sourcePrefix(vhost, exchange))
}

// HasBinding reports whether the binding exists.
func (v *View) HasBinding(b Binding) bool {
	b.Args = sortedArgs(b.Args)
	return findRecord(v.bindings, sourceKey(&b)) != nil
}

// BindingsToQueue iterates over the bindings of a destination queue.
func (v *View) BindingsToQueue(vhost, queue string) iter.Seq[*Binding] {
	return valuesOf(&v.bindingsByDest, destinationPrefix(vhost, queue, false))
}

// BindingsToExchange iterates over the bindings of a destination exchange.
func (v *View) BindingsToExchange(vhost, exchange string) iter.Seq[*Binding] {
	return valuesOf(&v.bindingsByDest, destinationPrefix(vhost, exchange, true))
}

// EachBinding iterates over the bindings of a vhost by source.
func (v *View) EachBinding(vhost string) iter.Seq[*Binding] {
	return valuesOf(&v.bindings, vhostPrefix(vhost))
}

// Nodes returns the nodes by number.
func (v *View) Nodes() []*Node {
	nodes := slices.Collect(valuesOf(&v.nodes, nil))
	slices.SortFunc(nodes, func(a, b *Node) int { return int(a.Number) - int(b.Number) })
	return nodes
}

// NodeByID returns a node, or nil if it is not a member.
func (v *View) NodeByID(id mq.NodeID) *Node { return findRecord(v.nodes, []byte(id)) }

// Incarnation returns the current incarnation of a node, and whether it has one.
func (v *View) Incarnation(node mq.NodeID) (mq.IncarnationID, bool) {
	if s := findRecord(v.incarnations, []byte(node)); s != nil {
		return s.ID, true
	}
	return 0, false
}

// IncarnationNode returns the node whose current incarnation is id. It returns false if that
// incarnation has ended.
func (v *View) IncarnationNode(id mq.IncarnationID) (mq.NodeID, bool) {
	if s := findRecord(v.incarnationIDs, numberKey(uint64(id))); s != nil {
		return s.Node, true
	}
	return "", false
}

// Groups returns the Raft groups of queues and of streams, by ID.
func (v *View) Groups() []Group {
	groups := make([]Group, 0, sizeOf(&v.groups))
	for g := range valuesOf(&v.groups, nil) {
		groups = append(groups, *g)
	}
	return groups
}

// Group returns a Raft group, or nil.
func (v *View) Group(id mq.GroupID) *Group { return findRecord(v.groups, numberKey(uint64(id))) }

// Setting returns a cluster setting, and whether it is set.
func (v *View) Setting(name string) (string, bool) {
	if s := findRecord(v.settings, []byte(name)); s != nil {
		return s.Value, true
	}
	return "", false
}

// Settings iterates over the cluster settings by name.
func (v *View) Settings() iter.Seq[*Setting] { return valuesOf(&v.settings, nil) }

// SettingsWith is like Settings for the names that have a prefix.
func (v *View) SettingsWith(prefix string) iter.Seq[*Setting] {
	return valuesOf(&v.settings, []byte(prefix))
}

func findRecord[T any](t tree[*T], key []byte) *T {
	v, _ := lookUp(&t, key)
	return v
}

// With returns the View that would result from applying op, for dry runs. v is unchanged, and shares its
// unaffected records with the result.
func (v *View) With(op Op) (*View, Result) {
	s := stateFromView(v)
	s.index++
	s.opSerial = s.index << 12
	r := s.apply(op)
	s.autoDeleteExchanges()
	return s.View(), r
}

// stateFromView returns a State with the contents of v. Changes to it do not affect v. It is not a method,
// because each package that uses a View would then compile the State's generic tables again.
func stateFromView(v *View) *State {
	return &State{
		edit:           new(cow.Edit),
		index:          v.index,
		nowMs:          v.nowMs,
		clusterID:      v.clusterID,
		lastNodeNumber: v.lastNodeNumber,
		rulesIndex:     v.rulesIndex,

		vhosts:           tableFromTree(v.vhosts),
		users:            tableFromTree(v.users),
		oldPasswords:     tableFromTree(v.oldPasswords),
		permissions:      tableFromTree(v.permissions),
		exchanges:        tableFromTree(v.exchanges),
		queues:           tableFromTree(v.queues),
		queueIDs:         v.queueIDs,
		internalQueues:   tableFromTree(v.internalQueues),
		compactedQueues:  tableFromTree(v.compactedQueues),
		queueGroups:      v.queueGroups,
		relocatingQueues: v.relocatingQueues,
		bindings:         tableFromTree(v.bindings),
		bindingsByDest:   tableFromTree(v.bindingsByDest),
		nodes:            tableFromTree(v.nodes),
		incarnations:     tableFromTree(v.incarnations),
		incarnationIDs:   tableFromTree(v.incarnationIDs),
		groups:           tableFromTree(v.groups),
		settings:         tableFromTree(v.settings),
		topicPermissions: tableFromTree(v.topicPermissions),
		policies:         tableFromTree(v.policies),
		rankedPolicies:   tableFromTree(v.rankedPolicies),
		tracing:          tableFromTree(v.tracing),
		parameters:       tableFromTree(v.parameters),
		links:            tableFromTree(v.links),
		trash:            tableFromTree(v.trash),
		trashIndex:       tableFromTree(v.trashIndex),
	}
}

// Rehearse returns the View and the results that operations would have as the next entry. The queues that they declare get
// other IDs when they are committed, so the View must serve only to check further operations.
func (v *View) Rehearse(ops ...Op) (*View, []Result) {
	s := stateFromView(v)
	s.index++

	results := make([]Result, len(ops))
	for i, op := range ops {
		s.opSerial = s.index<<12 | uint64(i)
		results[i] = s.apply(op)
	}
	return s.View(), results
}
