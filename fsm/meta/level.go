package meta

import (
	"fmt"
	"strconv"

	"warren/mq"
)

// Nodes of different builds can be in a cluster while it is upgraded, one after
// the other. What a build writes into logs or sends to other nodes, an older one
// may not be able to read, and a replica that cannot read its log must stop. So
// each build has a level; the metadata has that of the cluster, which its leader
// raises once every member has said that it knows it; and what came with a level
// is not used before. It never falls: logs may hold by then what older builds
// cannot read.

// LevelNewest is what this build knows. 1 is all before there were levels.
//
//	2: queue.EnqueueFenced
//	3: queue.EnqueuePart, queue.EnqueueWhole; large bodies fetched in pieces
//	4: nodes route under a lease on their View; FrameUnsent and mq.NoCredit; regular
//	   expressions have look-around
//	5: messages are moved between queues: queue.AppendMove, peer.CallMove
//	6: HashPBKDF2, OldPassword; backups: queue.EnqueuedPast, peer.CallBackup; nodes
//	   give up replicas of groups that go on without them, and begin groups that are added
//	7: queues go to other groups: QueueLeave, queue.Step
//	8: leases of leaders last 1.3 s, and votes are kept for 1.4 s (transport.VotePromise)
//	9: rejects, handovers and reasons of removals in queue groups' logs; stored messages keep
//	   BCC; QueueLeaveIf, QueueDeleteIf; stamps in a leader's first requests
//	10: declares of durable auto-delete queues are in the metadata log: QueueRedeclare;
//	   arguments and policies have a note on how they were given: WithGiven
//	11: parameters and the records of links; identities and deduplication for links
//	12: a queue does not remember the deduplication keys of a message that it refuses;
//	   claims of links have an mq.Evidence
//	13: stream groups, with their commands, snapshots and requests
//	14: IfNamesFree, IfSameExchange
const LevelNewest = 14

// LevelFenced is the level from which on queue.EnqueueFenced is used.
const LevelFenced = 2

// LevelParts is the level from which on large bodies travel in parts.
const LevelParts = 3

// LevelViewLeases is the level from which on a node routes only under a lease.
const LevelViewLeases = 4

// LevelUnsent is the level from which on leaders know FrameUnsent and mq.NoCredit.
const LevelUnsent = 4

// LevelLookAround is the level from which on permissions and policies may have
// regular expressions with look-around.
const LevelLookAround = 4

// LevelMoves is the level from which on operators move messages: a log says where to.
const LevelMoves = 5

// LevelPasswords is the level from which on passwords may have a slow hash, and users two of them.
const LevelPasswords = 6

// LevelBackups is the level from which on leaders let others read what is in their queues
// for a backup, and messages are restored with their past.
const LevelBackups = 6

// LevelUnsaid is what a node knows at most that wants to join and does not say what.
const LevelUnsaid = 5

// LevelPlaces is the level from which on replicas move between nodes that run, and groups are added.
const LevelPlaces = 6

// LevelRegroup is the level from which on queues go from one group to another.
const LevelRegroup = 7

// LevelShortLeases is the level from which on no leader has a lease of the older length.
const LevelShortLeases = 8

// LevelStamps is the level from which on a leader's first requests to a follower say when the entry before
// them was appended (transport.Pacer.Stamp).
const LevelStamps = 9

// LevelExpectations is the level from which on a group's leader names the state that it expects
// of a queue that it moves or deletes: QueueLeaveIf, QueueDeleteIf.
const LevelExpectations = 9

// LevelHandovers is the level from which on a queue group's log has rejects, the reasons of
// removals, and handovers with tickets: queue.Reject, queue.AppendRemove, queue.AppendHandover.
const LevelHandovers = 9

// LevelBlindKeys is the level from which on a stored message keeps its BCC header for its dead
// letter: leaders take it off what they deliver.
const LevelBlindKeys = 9

// LevelRedeclare is the level from which on the metadata record each declare of a durable
// auto-delete queue: QueueRedeclare, QueueDeleteIf.Redeclared, snapshots of version 4.
const LevelRedeclare = 10

// LevelGiven is the level from which on tables are stored with the note of WithGiven.
const LevelGiven = 10

// LevelLinks is the first level with parameters and links: their operations, snapshots of
// version 5, and the protocol extension that links use.
const LevelLinks = 11

// LevelRefusals is the level from which on a queue does not remember the deduplication keys of a
// message that it refuses and dead-letters: queue.AppendRefusingKeyless. It also enables mq.Evidence.
// The record of a deleted shovel also keeps its state: DeletedShovel.
const LevelRefusals = 12

// LevelStreams is the first level with streams.
const LevelStreams = 13

// LevelFreeNames is the first level with IfNamesFree and IfSameExchange.
const LevelFreeNames = 14

// CheckStreamsLevel returns a 540 that closes only the channel if the cluster cannot have streams yet.
func CheckStreamsLevel(v *View) error {
	if v.Level() >= LevelStreams {
		return nil
	}
	err := mq.Errorf(mq.NotImplemented, "streams need feature level %d, and the cluster is at level %d: upgrade all nodes", LevelStreams, v.Level())
	err.ChannelOnly = true
	return err
}

// LevelSetting is the name of the cluster's level among the settings, which
// builds of all levels can read.
const LevelSetting = "feature_level"

// CheckLevel is nil if a build that knows one level can be in a cluster that uses another.
func CheckLevel(used, known int) error {
	if used <= known {
		return nil
	}
	return fmt.Errorf("the cluster uses feature level %d, but this version supports only level %d: run a newer version of Warren", used, known)
}

// Level is the cluster's level.
func (v *View) Level() int {
	s, _ := v.Setting(LevelSetting)
	return parseLevel(s)
}

// level is the cluster's level at the present entry.
func (s *State) level() int {
	if setting, ok := s.settings.get([]byte(LevelSetting)); ok {
		return parseLevel(setting.Value)
	}
	return 1
}

func parseLevel(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		return 1
	}
	return n
}
