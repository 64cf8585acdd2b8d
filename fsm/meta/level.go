package meta

import (
	"fmt"
	"strconv"

	"warren/mq"
)

// During a rolling upgrade, a cluster has nodes of different builds. An older build may be unable to read
// what a newer one logs or sends, and a replica that cannot read its log must stop. Each build therefore has
// a feature level, and the metadata stores the cluster's level. The metadata leader raises it once every
// member has reported support. A feature is not used below its level. The level never decreases, because logs
// may already hold data that older builds cannot read.

// LevelNewest is the highest level that this build supports. Level 1 covers all builds without levels.
//
//	2: queue.EnqueueFenced
//	3: queue.EnqueuePart, queue.EnqueueWhole; large bodies are fetched in pieces
//	4: nodes route under a lease on their View; FrameUnsent and mq.NoCredit; look-around in
//	   regular expressions
//	5: message moves between queues: queue.AppendMove, peer.CallMove
//	6: HashPBKDF2, OldPassword; backups: queue.EnqueuedHistory, peer.CallBackup; replicas move
//	   between nodes, and groups are added
//	7: queue relocation: QueueLeave, queue.Step
//	8: leader leases last 1.3 s, and vote promises 1.4 s (transport.VotePromise)
//	9: rejects, handovers and removal reasons in queue logs; stored messages keep BCC;
//	   QueueLeaveIf, QueueDeleteIf; stamps in a leader's first requests
//	10: declares of durable auto-delete queues are logged: QueueRedeclare; arguments and
//	   policies record their original form: WithGiven
//	11: parameters and link records; identities and deduplication for links
//	12: a queue keeps no deduplication keys for a refused message; claims have an mq.Evidence
//	13: stream groups, with their commands, snapshots and requests
//	14: IfNamesFree, IfSameExchange
//	15: queue.AppendClose, queue.FormatTyped, queue.AppendPurgeReady, queue.Narrow, mq.DestinationFull;
//	    QueueLeave for transient queues
//	16: five replicas (SetReplicaCount); IfUninitialized
//	17: migrations with a scope, and with links for streams
//	18: max-delivery-rate; x-group-header; atomic transactions; QueuePause, snapshot version 6,
//	    queue.AppendRequireView; Reserve, Release
//	19: AMQP 1.0: messages in that format, grants, annotations of returns
//	20: MQTT: compacted queues, filter tables, consumer epochs, released messages
//	21: lines for full queues; consumers that have timed out get no deliveries; dead letters in backups
//	22: AMQP 1.0 in shovels; x-jms-topic; returns with an mq.Ending
//	23: SiteChange, SiteStage, queue.MirrorStep, snapshot version 17 of queue groups
//	24: lineages, stamps and forks; dependencies between groups, and Skip; gaps in streams; patched images and
//	    pruning on a standby; snapshot version 18 of queue groups, and 2 of streams
//	25: queue.EnqueueInOrder, queue.AppendKeepTurns, snapshot version 19 of queue groups
//	26: high-water marks by rank, snapshot version 20 of queue groups; replicas store an entry after its causes
//	27: the vhost limit max-bytes; the frames that block single queues; transient queues larger than the memory
//	28: the trash and keep-acknowledged; snapshot version 21 of queue groups, and 7 of the metadata
//	29: QueueChange and former declarations, snapshot version 8 of the metadata; a relocation makes a transient queue durable
const LevelNewest = 30

// LevelOldest is the level of the last release, and the lowest at which this build serves.
const LevelOldest = 29

// LastRelease is the only other version that can share a running cluster with this build.
const LastRelease = "994c2204"

// UpgradeAdvice ends each refusal of an older peer.
const UpgradeAdvice = "upgrade to " + LastRelease + " first and let the feature level rise, or stop all nodes and then start this version on each"

// LevelFenced enables queue.EnqueueFenced, an enqueue that is refused if its sender's term is outdated.
const LevelFenced = 2

// LevelParts enables sending large bodies in parts.
const LevelParts = 3

// LevelViewLeases makes a node route only while it holds a lease on its View.
const LevelViewLeases = 4

// LevelUnsent enables FrameUnsent and mq.NoCredit.
const LevelUnsent = 4

// LevelLookAround enables look-around in the regular expressions of permissions and policies.
const LevelLookAround = 4

// LevelMoves enables operator moves of messages, with the destination recorded in the log.
const LevelMoves = 5

// LevelPasswords enables slow password hashes and a second password per user.
const LevelPasswords = 6

// LevelBackups enables reading queues for a backup, and restoring messages with their delivery history.
const LevelBackups = 6

// LevelUnreported is the highest level that a joining node is assumed to support if it does not report its
// level.
const LevelUnreported = 5

// LevelPlacement enables moving replicas between running nodes, and adding groups.
const LevelPlacement = 6

// LevelRelocation enables relocating queues between groups.
const LevelRelocation = 7

// LevelShortLeases guarantees that every leader uses the 1.3 s lease instead of the longer one of older
// builds.
const LevelShortLeases = 8

// LevelStamps makes a leader's first requests to a follower carry the time at which the preceding log entry
// was appended (transport.Pacer.Stamp).
const LevelStamps = 9

// LevelExpectations enables the conditional operations QueueLeaveIf and QueueDeleteIf, which apply only if
// the queue is still in the state that the group's leader saw.
const LevelExpectations = 9

// LevelHandovers enables the queue log commands for rejects, removal reasons and handovers: queue.Reject,
// queue.AppendRemove, queue.AppendHandover.
const LevelHandovers = 9

// LevelBCC makes a stored message keep its BCC header for dead-lettering. Leaders strip the header on
// delivery.
const LevelBCC = 9

// LevelRedeclare makes the metadata record each declare of a durable auto-delete queue: QueueRedeclare,
// QueueDeleteIf.Redeclared, snapshot version 4.
const LevelRedeclare = 10

// LevelGiven lets stored argument tables keep their values in the form that the client sent (WithGiven).
const LevelGiven = 10

// LevelLinks enables parameters and links: their operations, snapshot version 5, and the protocol extension
// that links use.
const LevelLinks = 11

// LevelRefusals stops a queue from keeping the deduplication keys of a message that it refuses and
// dead-letters (queue.FormatUntyped). It also enables mq.Evidence and DeletedShovel.
const LevelRefusals = 12

// LevelStreams enables streams.
const LevelStreams = 13

// LevelFreeNames enables the conditions IfNamesFree and IfSameExchange, which guard other operations.
const LevelFreeNames = 14

// LevelClosing enables the queue log operations that close a queue before its deletion, give a result for each
// queue of a message, and keep waiting dead letters compact.
const LevelClosing = 15

// LevelEvacuation enables relocating a transient queue to the in-memory group of another node.
const LevelEvacuation = 15

// LevelBackupHolds enables the requests with which a backup holds handovers and reads their records.
const LevelBackupHolds = 15

// LevelReplicaCount enables groups of five replicas, which an older leader would not fill, and bootstrapping
// with a layout that older builds cannot compute.
const LevelReplicaCount = 16

// LevelMigrationScope enables migrations that leave out vhosts or queues, or that copy streams. An older node
// would link every queue, and would drop the records of streams.
const LevelMigrationScope = 17

// LevelKeyOrder enables queues with x-group-header. An older leader would ignore the argument.
const LevelKeyOrder = 18

// LevelPause enables QueuePause and queue.AppendRequireView, which older builds cannot read.
const LevelPause = 18

// LevelDeliveryRate enables max-delivery-rate. An older leader would deliver without the limit.
const LevelDeliveryRate = 18

// LevelAtomicTransactions enables x-atomic-transactions: queue.EnqueuedFor, queue.Commit and peer.CallArrival. An
// older node would commit such a transaction in two steps.
const LevelAtomicTransactions = 18

// LevelAMQP10 enables AMQP 1.0 connections. An older node would pass their messages to AMQP 0-9-1 clients
// unconverted, and cannot read grants or the annotations of a return.
const LevelAMQP10 = 19

// LevelMQTT enables MQTT connections. An older node cannot read the operations of compacted queues, and would not
// route its messages to MQTT subscribers.
const LevelMQTT = 20

// LevelLines enables the frames and requests with which messages wait in line for a full queue. An older leader
// would never answer them.
const LevelLines = 21

// LevelTimedOut makes a leader put a consumer that has timed out on probation. An older node would never
// report that the consumer responds again.
const LevelTimedOut = 21

// LevelSavedDeadLetters enables waiting dead letters in backups and restores: mq.Stored.DeadLetter and
// queue.DeliveryHistory.Address.
const LevelSavedDeadLetters = 21

// LevelEndings enables the frames for each mq.Ending. An older leader would not requeue their messages.
const LevelEndings = 22

// LevelAMQP10Shovels enables shovels with an AMQP 1.0 end, which an older node cannot run.
const LevelAMQP10Shovels = 22

// LevelJMSTopic enables the exchange type x-jms-topic, through which an older node would route nothing.
const LevelJMSTopic = 22

// LevelStandby enables following another cluster, and being followed.
const LevelStandby = 23

// LevelRecovery enables what protects data around a restore of disks and a promotion. See ADR 89.
const LevelRecovery = 24

// LevelOrderedHandovers makes the destination of a handover enforce its order. See ADR 95.
const LevelOrderedHandovers = 25

// LevelUnreserve enables queue.AppendUnreserve, with which a leader gives back deliveries that it has reserved.
const LevelUnreserve = 20

// LevelRankMarks enables a delivered high-water mark for each rank of priority; see queue.Marks.
const LevelRankMarks = 26

// LevelCauses guarantees that every replica stores a handover's entries after their causes, so no leader waits for them.
const LevelCauses = 26

// LevelQuotas enables the vhost limit max-bytes, and blocking the largest queues of a disk. An older node would
// enforce neither, and cannot read their frames. It also enables paging transient queues, whose backlog an older node
// could not take over.
const LevelQuotas = 27

// LevelTrash enables keeping removed messages and objects, whose operations and snapshots an older node cannot read.
const LevelTrash = 28

// LevelQueueChanges enables changing the declaration of a queue. An older node cannot read the operations, and its leaders
// take the arguments for fixed.
const LevelQueueChanges = 29

// CheckFeature returns a channel error with code 540 if the cluster is below the level that a feature needs.
func CheckFeature(v *View, feature string, level int) error {
	if v.Level() >= level {
		return nil
	}
	err := mq.Errorf(mq.NotImplemented, "%s needs feature level %d, and the cluster is at level %d: upgrade all nodes, and run release_feature_level if the level is held", feature, level, v.Level())
	err.ChannelOnly = true
	return err
}

// LevelUnlogged enables Reserve and Release, which an older node cannot read, and the frames of unlogged changes,
// without which it would route by an incomplete View.
const LevelUnlogged = 18

// CheckStreamsLevel returns a channel error with code 540 if the cluster's level does not support streams.
func CheckStreamsLevel(v *View) error {
	if v.Level() >= LevelStreams {
		return nil
	}
	err := mq.Errorf(mq.NotImplemented, "streams need feature level %d, and the cluster is at level %d: upgrade all nodes", LevelStreams, v.Level())
	err.ChannelOnly = true
	return err
}

// LevelSetting is the setting that holds the cluster's level. Builds of all levels can read it.
const LevelSetting = "feature_level"

// SetLevel returns the operation that sets the cluster's level.
func SetLevel(level int) Op { return SettingPut{Name: LevelSetting, Value: strconv.Itoa(level)} }

// CheckLevel returns an error if the cluster's level is above buildLevel, the highest level that a build
// supports.
func CheckLevel(clusterLevel, buildLevel int) error {
	if clusterLevel <= buildLevel {
		return nil
	}
	return fmt.Errorf("the cluster uses feature level %d, but this version supports only level %d: run a newer version of Warren", clusterLevel, buildLevel)
}

// Level returns the cluster's feature level.
func (v *View) Level() int { return max(v.level, 1) }

// level returns the cluster's feature level at the entry being applied.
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
