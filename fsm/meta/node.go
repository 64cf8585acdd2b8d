package meta

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	"warren/mq"
)

func (s *State) clusterInit(op ClusterInit) Result {
	if s.clusterID != "" || op.ClusterID == "" {
		return Result{Value: false}
	}
	s.clusterID = op.ClusterID
	for i, replicas := range op.Groups {
		s.groupSet(GroupSet{ID: mq.GroupID(i + 1), Replicas: replicas})
	}
	s.vhostPut(VHostPut{Name: op.DefaultVHost})
	s.userPut(UserPut{Name: op.DefaultUser, PasswordHash: op.DefaultPass, Tags: []string{"administrator"}})
	s.permissionSet(PermissionSet{User: op.DefaultUser, VHost: op.DefaultVHost, Configure: ".*", Write: ".*", Read: ".*"})
	return Result{Value: true}
}

func (s *State) nodePut(op NodePut) Result {
	old, ok := s.nodes.get([]byte(op.ID))
	n := &Node{ID: op.ID, Name: op.Name, Addr: op.Addr}
	switch {
	case !ok:
		s.nodesUsed++
		n.Number = s.nodesUsed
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
		// A run is named by its entry, so an entry can open only one. The
		// next one comes in an entry of its own.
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

// endRun ends a run and deletes the queues in its memory.
func (s *State) endIncarnation(old *nodeIncarnation) {
	for _, q := range slices.Collect(queuesOf(&s.queueGroups, mq.LocalGroup(old.ID))) {
		s.removeQueue(q)
	}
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
	s.settings.put([]byte(op.Name), (*Setting)(&op))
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

// forgottenPrefix begins the names of settings that each stand for a node that was removed for
// good. Builds of all levels can read settings, and leave these alone. They stay for ever: the
// node may come back after years.
const forgottenPrefix = "forgotten_node/"

// ForgetNode are the operations that remove a node for good: that itself first, as which their
// audit describes them. Its replicas are given up with it. They count at once, so that nobody
// waits for a node that is no member any more.
func (v *View) ForgetNode(id mq.NodeID) []Op {
	ops := []Op{NodeRemove{ID: id}, SettingPut{Name: forgottenPrefix + string(id), Value: "1"}}
	return slices.Concat(ops, v.dropReplicas(func(r mq.NodeID) bool { return r == id }), EndMaintenance(id))
}

// DropForgotten are the operations that take removed nodes out of the members and of all groups. A GroupSet
// names all replicas and expects no state, so one that was decided before a removal and committed after it
// brings the node back. So does a NodePut under a leader of an older build. A removal is never undone, so this
// is right in every later View.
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

// IsForgotten reports whether a node was removed for good.
func (v *View) IsForgotten(id mq.NodeID) bool {
	_, ok := v.Setting(forgottenPrefix + string(id))
	return ok
}

// Forgotten goes through the nodes that were removed for good.
func (v *View) Forgotten() iter.Seq[mq.NodeID] {
	return func(yield func(mq.NodeID) bool) {
		for s := range v.settings.each([]byte(forgottenPrefix)) {
			if !yield(mq.NodeID(strings.TrimPrefix(s.Name, forgottenPrefix))) {
				return
			}
		}
	}
}

// maintenancePrefix begins the names of settings that each stand for a node in maintenance.
const maintenancePrefix = "maintenance/"

// Maintain is the operation that puts a node into maintenance.
func Maintain(id mq.NodeID) Op { return SettingPut{Name: maintenancePrefix + string(id), Value: "1"} }

// EndMaintenance are the operations that end it, also if the node was to leave.
func EndMaintenance(id mq.NodeID) []Op {
	return []Op{SettingDelete{Name: leavingPrefix + string(id)}, SettingDelete{Name: maintenancePrefix + string(id)}}
}

// InMaintenance reports whether a node is in maintenance.
func (v *View) InMaintenance(id mq.NodeID) bool {
	_, ok := v.Setting(maintenancePrefix + string(id))
	return ok
}

// leavingPrefix begins the names of settings that each stand for a node that an operator takes out of
// the cluster.
const leavingPrefix = "leaving/"

// Leave are the operations that have a node hand over all that it has.
func Leave(id mq.NodeID) []Op {
	return []Op{Maintain(id), SettingPut{Name: leavingPrefix + string(id), Value: "1"}}
}

// Leaves reports whether a node is to hand over all that it has.
func (v *View) Leaves(id mq.NodeID) bool {
	_, ok := v.Setting(leavingPrefix + string(id))
	return ok
}

// initialMembersPrefix begins the names of settings that each say who begins a group that was added when
// the cluster had been founded; nobody any more, once all of them have.
const initialMembersPrefix = "first_members/"

func initialMembersSetting(id mq.GroupID) string {
	return initialMembersPrefix + strconv.FormatUint(uint64(id), 10)
}

// AddGroup are the operations that add a group.
func AddGroup(id mq.GroupID, members []mq.NodeID) []Op {
	return []Op{putInitialMembers(id, members), GroupSet{ID: id, Replicas: members}}
}

func putInitialMembers(id mq.GroupID, members []mq.NodeID) SettingPut {
	var names []string
	for _, n := range members {
		names = append(names, string(n))
	}
	return SettingPut{Name: initialMembersSetting(id), Value: strings.Join(names, " ")}
}

// StreamGroupAdd adds a stream group whose first members are Replicas. It changes nothing if the group
// exists, so any node may propose it at any time: a group never gets two sets of first members, which
// could each elect a leader. The result's Value is whether the group is new. It needs LevelStreams.
type StreamGroupAdd Group

func (StreamGroupAdd) code() opcode                 { return opStreamGroupAdd }
func (o StreamGroupAdd) appendTo(dst []byte) []byte { return (*Group)(&o).appendTo(dst) }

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

// GroupBegun is the operation that notes that all first members of a group have begun it.
func GroupBegun(id mq.GroupID) Op { return SettingPut{Name: initialMembersSetting(id)} }

// FirstMembers are those who begin a group, if that is not over; and whether the group was added later
// than the cluster was founded.
func (v *View) FirstMembers(id mq.GroupID) (members []mq.NodeID, added bool) {
	s, added := v.Setting(initialMembersSetting(id))
	for name := range strings.FieldsSeq(s) {
		members = append(members, mq.NodeID(name))
	}
	return members, added
}

// recoveredPrefix begins the names of settings that each stand for a finished recovery, by its term.
const recoveredPrefix = "recovered/"

// Recovered is the operation that notes that the recovery which began a term is finished.
func Recovered(term uint64) Op {
	return SettingPut{Name: recoveredPrefix + strconv.FormatUint(term, 10), Value: "1"}
}

// IsRecovered reports whether Recovered was applied for a term.
func (v *View) IsRecovered(term uint64) bool {
	_, ok := v.Setting(recoveredPrefix + strconv.FormatUint(term, 10))
	return ok
}
