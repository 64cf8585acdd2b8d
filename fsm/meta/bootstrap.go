package meta

import (
	"strconv"

	"warren/internal/fields"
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

// IfUninitialized is a condition that guards the next Count operations. It fails once a ClusterInit has been
// applied. It needs LevelReplicaCount.
type IfUninitialized struct{ Count uint64 }

func (IfUninitialized) code() opcode                 { return opIfUninitialized }
func (o IfUninitialized) guardedCount() uint64       { return o.Count }
func (o IfUninitialized) appendTo(dst []byte) []byte { return fields.AppendUint(dst, o.Count) }

func (s *State) ifUninitialized() Result {
	if s.clusterID != "" {
		return errResult(mq.Errorf(mq.PreconditionFailed, "the cluster is initialized already"))
	}
	return Result{}
}

// bootstrapMembersSetting names the setting that lists the initial members of one of a cluster's original
// groups. It never changes.
func bootstrapMembersSetting(id mq.GroupID) string {
	return "bootstrap_members/" + strconv.FormatUint(uint64(id), 10)
}

// RecordLayout returns the operations that must precede a ClusterInit whose groups the nodes cannot compute for
// themselves. level is the highest that every initial member supports, and at least LevelReplicaCount.
//
// All members of a group must bootstrap it with the same configuration, or they could elect two leaders. A
// retried bootstrap may have chosen another layout, so only the entry whose ClusterInit takes effect records
// one. The level keeps out older builds, which would ignore the record. It is not merely
// LevelReplicaCount, which would undo a raise that is committed between v and this entry.
func (v *View) RecordLayout(layout [][]mq.NodeID, level int) []Op {
	ops := []Op{SetLevel(max(v.Level(), level))}
	for i, members := range layout {
		ops = append(ops, SettingPut{Name: bootstrapMembersSetting(mq.GroupID(i + 1)), Value: formatNodeIDs(members)})
	}
	return append([]Op{IfUninitialized{Count: uint64(len(ops))}}, ops...)
}

// BootstrapMembers returns the members that RecordLayout recorded for a group, or nil.
func (v *View) BootstrapMembers(id mq.GroupID) []mq.NodeID {
	s, _ := v.Setting(bootstrapMembersSetting(id))
	return parseNodeIDs(s)
}
