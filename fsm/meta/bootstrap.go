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
// applied.
type IfUninitialized struct{ Count uint64 }

func (IfUninitialized) code() opcode           { return opIfUninitialized }
func (o IfUninitialized) guardedCount() uint64 { return o.Count }

func (o IfUninitialized) layout(c *fields.Codec) Op {
	c.Uint(&o.Count)
	return o
}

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

// PrepareCluster returns the operations that precede a ClusterInit in its entry. They give the new cluster the trash
// and its feature level, the highest that every initial member supports. They are guarded, so that a duplicate of the
// entry neither lowers a level that has risen since, nor resets the retention.
//
// layout is nil if the nodes can compute the groups' members for themselves. All members of a group must bootstrap it
// with the same configuration, or they could elect two leaders. A retried bootstrap may have chosen another layout, so
// only the entry whose ClusterInit takes effect records one.
func (v *View) PrepareCluster(level int, layout [][]mq.NodeID) []Op {
	ops := []Op{SetLevel(max(v.Level(), level)), SetTrashRetention(DefaultTrashRetentionMs)}
	for i, members := range layout {
		ops = append(ops, SettingPut{Name: bootstrapMembersSetting(mq.GroupID(i + 1)), Value: formatNodeIDs(members)})
	}
	return append([]Op{IfUninitialized{Count: uint64(len(ops))}}, ops...)
}

// BootstrapMembers returns the members that PrepareCluster recorded for a group, or nil.
func (v *View) BootstrapMembers(id mq.GroupID) []mq.NodeID {
	s, _ := v.Setting(bootstrapMembersSetting(id))
	return parseNodeIDs(s)
}
