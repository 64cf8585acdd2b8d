package meta

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	"warren/internal/fields"
	"warren/mq"
)

func (s *State) nodePut(op NodePut) Result {
	old, ok := s.nodes.get([]byte(op.ID))
	n := &Node{ID: op.ID, Name: op.Name, Addr: op.Addr}
	switch {
	case !ok:
		s.lastNodeNumber++
		n.Number = s.lastNodeNumber
	case old.Name == op.Name && old.Addr == op.Addr:
		return Result{Value: old.Number}
	default:
		n.Number = old.Number
	}
	s.nodes.put([]byte(op.ID), n)
	s.emit(NodesChanged{})
	return Result{Value: n.Number}
}

func (s *State) nodeRemove(op NodeRemove) Result {
	if _, ok := s.nodes.get([]byte(op.ID)); !ok {
		return Result{Value: false}
	}
	if old, ok := s.incarnations.get([]byte(op.ID)); ok {
		s.endIncarnation(old)
	}
	s.nodes.delete([]byte(op.ID))
	s.emit(NodesChanged{})
	return Result{Value: true}
}

func (s *State) incarnationBegin(op IncarnationBegin) Result {
	if _, ok := s.nodes.get([]byte(op.Node)); !ok {
		return errResult(mq.Errorf(mq.InternalError, "node '%s' is not a member of the cluster", op.Node))
	}
	if s.incarnationBegun {
		// An incarnation's ID is its entry's index, so an entry can begin only one. The proposer retries in a
		// new entry.
		return Result{Stale: true}
	}
	s.incarnationBegun = true
	if old, ok := s.incarnations.get([]byte(op.Node)); ok {
		s.endIncarnation(old)
	}
	n := &nodeIncarnation{Node: op.Node, ID: mq.IncarnationID(s.index)}
	s.incarnations.put([]byte(n.Node), n)
	s.incarnationIDs.put(numberKey(uint64(n.ID)), n)
	s.emit(IncarnationBegan{n.Node, n.ID})
	return Result{Value: n.ID}
}

func (s *State) incarnationEnd(op IncarnationEnd) Result {
	old, ok := s.incarnationIDs.get(numberKey(uint64(op.Incarnation)))
	if !ok {
		return Result{Value: false}
	}
	s.endIncarnation(old)
	return Result{Value: true}
}

// endIncarnation ends an incarnation and deletes its transient queues.
func (s *State) endIncarnation(old *nodeIncarnation) {
	for _, q := range slices.Collect(queuesOf(&s.queueGroups, mq.LocalGroup(old.ID))) {
		s.removeQueue(q)
	}
	s.endReservation(old.ID)
	s.incarnations.delete([]byte(old.Node))
	s.incarnationIDs.delete(numberKey(uint64(old.ID)))
	s.emit(IncarnationEnded{old.Node, old.ID})
}

func (s *State) groupSet(op GroupSet) Result {
	if _, local := op.ID.Local(); local || op.ID == 0 {
		return errResult(mq.Errorf(mq.InternalError, "%d is not the number of a queue group", op.ID))
	}
	key := numberKey(uint64(op.ID))
	if old, ok := s.groups.get(key); ok && slices.Equal(old.Replicas, op.Replicas) {
		return Result{Value: false}
	}
	s.groups.put(key, &Group{ID: op.ID, Replicas: slices.Clone(op.Replicas)})
	s.emit(GroupsChanged{})
	return Result{Value: true}
}

func (s *State) settingPut(op SettingPut) Result {
	if old, ok := s.settings.get([]byte(op.Name)); ok && old.Value == op.Value {
		return Result{Value: false}
	}
	oldLevel := s.level()
	s.settings.put([]byte(op.Name), (*Setting)(&op))
	s.dropOriginNameIfRenamed(op.Name)
	s.startTrashIfWanted(op.Name)
	s.enableFeatures(oldLevel)
	s.emit(SettingsChanged{})
	return Result{Value: true}
}

func (s *State) settingDelete(op SettingDelete) Result {
	if _, ok := s.settings.get([]byte(op.Name)); !ok {
		return Result{Value: false}
	}
	s.settings.delete([]byte(op.Name))
	s.emit(SettingsChanged{})
	return Result{Value: true}
}

// forgottenPrefix is the prefix of the settings that mark permanently removed nodes. Settings are used
// because builds of all levels read and preserve them. These settings are never deleted, because the node may
// return years later.
const forgottenPrefix = "forgotten_node/"

// ForgetNode returns the operations that permanently remove a node. NodeRemove comes first, because the audit
// record describes the first operation. The node's replicas are dropped in the same entry, so that no group
// waits for a node that is no longer a member.
func (v *View) ForgetNode(id mq.NodeID) []Op {
	ops := []Op{NodeRemove{ID: id}, SettingPut{Name: forgottenPrefix + string(id), Value: "1"}, SetZone(id, "")}
	return slices.Concat(ops, v.dropReplicas(func(r mq.NodeID) bool { return r == id }), EndMaintenance(id))
}

// DropForgotten returns the operations that remove permanently removed nodes from the member list and from
// all groups. Such a node can reappear in two ways. A GroupSet lists all replicas unconditionally, so one
// that was decided before the removal and committed after it restores the node's replica. A NodePut in the
// log of an older release restores its membership. A removal is never undone, so the returned operations are
// valid in every later View.
func (v *View) DropForgotten() (ops []Op) {
	for _, n := range v.Nodes() {
		if v.IsForgotten(n.ID) {
			ops = append(ops, NodeRemove{ID: n.ID})
		}
	}
	return append(ops, v.dropReplicas(v.IsForgotten)...)
}

func (v *View) dropReplicas(drop func(mq.NodeID) bool) (ops []Op) {
	for _, g := range v.Groups() {
		if slices.ContainsFunc(g.Replicas, drop) {
			ops = append(ops, GroupSet{ID: g.ID, Replicas: slices.DeleteFunc(slices.Clone(g.Replicas), drop)})
		}
	}
	return ops
}

// IsForgotten reports whether a node was permanently removed.
func (v *View) IsForgotten(id mq.NodeID) bool {
	_, ok := v.Setting(forgottenPrefix + string(id))
	return ok
}

// ForgottenNodes iterates over the permanently removed nodes.
func (v *View) ForgottenNodes() iter.Seq[mq.NodeID] {
	return func(yield func(mq.NodeID) bool) {
		for s := range valuesOf(&v.settings, []byte(forgottenPrefix)) {
			if !yield(mq.NodeID(strings.TrimPrefix(s.Name, forgottenPrefix))) {
				return
			}
		}
	}
}

// maintenancePrefix is the prefix of the settings that mark nodes in maintenance.
const maintenancePrefix = "maintenance/"

// BeginMaintenance returns the operation that puts a node into maintenance.
func BeginMaintenance(id mq.NodeID) Op {
	return SettingPut{Name: maintenancePrefix + string(id), Value: "1"}
}

// untilRestartPrefix begins the value of a maintenance setting that its node deletes after a restart. Older
// versions ignore the value, so they too treat the node as in maintenance.
const untilRestartPrefix = "until-restart/"

// BeginMaintenanceUntilRestart is like BeginMaintenance, for as long as the node remembers the token.
func BeginMaintenanceUntilRestart(id mq.NodeID, token string) Op {
	return SettingPut{Name: maintenancePrefix + string(id), Value: untilRestartPrefix + token}
}

// MaintenanceToken reports whether BeginMaintenanceUntilRestart is in effect for a node, and with which token.
func (v *View) MaintenanceToken(id mq.NodeID) (token string, untilRestart bool) {
	value, _ := v.Setting(maintenancePrefix + string(id))
	return strings.CutPrefix(value, untilRestartPrefix)
}

// EndMaintenance returns the operations that end a node's maintenance and cancel a pending BeginLeave.
func EndMaintenance(id mq.NodeID) []Op {
	return []Op{SettingDelete{Name: leavingPrefix + string(id)}, SettingDelete{Name: maintenancePrefix + string(id)}}
}

// InMaintenance reports whether a node is in maintenance.
func (v *View) InMaintenance(id mq.NodeID) bool {
	_, ok := v.Setting(maintenancePrefix + string(id))
	return ok
}

// leavingPrefix is the prefix of the settings that mark nodes that an operator is removing from the cluster.
const leavingPrefix = "leaving/"

// BeginLeave returns the operations that make a node transfer all of its replicas to other nodes.
func BeginLeave(id mq.NodeID) []Op {
	return []Op{BeginMaintenance(id), SettingPut{Name: leavingPrefix + string(id), Value: "1"}}
}

// IsLeaving reports whether BeginLeave is in effect for a node.
func (v *View) IsLeaving(id mq.NodeID) bool {
	_, ok := v.Setting(leavingPrefix + string(id))
	return ok
}

// initialMembersPrefix is the prefix of the settings that list the initial members of groups added after the
// cluster's bootstrap. The value is cleared once all of them have started the group.
const initialMembersPrefix = "first_members/"

func initialMembersSetting(id mq.GroupID) string {
	return initialMembersPrefix + strconv.FormatUint(uint64(id), 10)
}

// AddGroup returns the operations that add a group.
func AddGroup(id mq.GroupID, members []mq.NodeID) []Op {
	return []Op{putInitialMembers(id, members), GroupSet{ID: id, Replicas: members}}
}

func putInitialMembers(id mq.GroupID, members []mq.NodeID) SettingPut {
	return SettingPut{Name: initialMembersSetting(id), Value: formatNodeIDs(members)}
}

func formatNodeIDs(ids []mq.NodeID) string {
	var names []string
	for _, id := range ids {
		names = append(names, string(id))
	}
	return strings.Join(names, " ")
}

func parseNodeIDs(s string) (ids []mq.NodeID) {
	for name := range strings.FieldsSeq(s) {
		ids = append(ids, mq.NodeID(name))
	}
	return ids
}

// StreamGroupAdd adds a stream group whose initial members are Replicas. It has no effect if the group
// exists, so any node may propose it at any time: a group never gets two sets of initial members, which could
// each elect a leader. The result's Value is whether the group is new.
type StreamGroupAdd Group

func (StreamGroupAdd) code() opcode { return opStreamGroupAdd }

func (o StreamGroupAdd) layout(c *fields.Codec) Op {
	(*Group)(&o).layout(c)
	return o
}

func (s *State) streamGroupAdd(op StreamGroupAdd) Result {
	if !op.ID.Streams() || len(op.Replicas) == 0 {
		return errResult(mq.Errorf(mq.InternalError, "group %d with %d replicas cannot be a stream group", op.ID, len(op.Replicas)))
	}
	if _, exists := s.groups.get(numberKey(uint64(op.ID))); exists {
		return Result{Value: false}
	}
	s.settingPut(putInitialMembers(op.ID, op.Replicas))
	return s.groupSet(GroupSet(op))
}

// QueueGroups returns the groups that hold queues, by ID.
func QueueGroups(v *View) []Group {
	return slices.DeleteFunc(v.Groups(), func(g Group) bool { return g.ID.Streams() })
}

// StreamGroups returns the groups that hold streams, by ID.
func StreamGroups(v *View) []Group {
	return slices.DeleteFunc(v.Groups(), func(g Group) bool { return !g.ID.Streams() })
}

// ShareOfGroups returns the fraction of the groups of which a node has a replica.
func (v *View) ShareOfGroups(node mq.NodeID) float64 {
	groups, held := v.Groups(), 0
	for _, g := range groups {
		if slices.Contains(g.Replicas, node) {
			held++
		}
	}
	return float64(held) / float64(max(1, len(groups)))
}

// MarkGroupStarted returns the operation that records that all initial members have started a group.
func MarkGroupStarted(id mq.GroupID) Op { return SettingPut{Name: initialMembersSetting(id)} }

// InitialMembers returns the nodes that bootstrap a group, or nil once all have started it. added reports
// whether the group was added after the cluster's bootstrap.
func (v *View) InitialMembers(id mq.GroupID) (members []mq.NodeID, added bool) {
	s, added := v.Setting(initialMembersSetting(id))
	return parseNodeIDs(s), added
}

// recoveredPrefix is the prefix of the settings that mark finished recoveries, by term.
const recoveredPrefix = "recovered/"

// MarkRecovered returns the operation that marks a disaster recovery as finished. term is the term that the
// recovery started.
func MarkRecovered(term uint64) Op {
	return SettingPut{Name: recoveredPrefix + strconv.FormatUint(term, 10), Value: "1"}
}

// IsRecovered reports whether MarkRecovered was applied for a term.
func (v *View) IsRecovered(term uint64) bool {
	_, ok := v.Setting(recoveredPrefix + strconv.FormatUint(term, 10))
	return ok
}

// RecoveryCount returns the number of disaster recoveries that the cluster has finished.
func (v *View) RecoveryCount() int { return countKeys(&v.settings, []byte(recoveredPrefix)) }
