package diagnosis

// The templates of all texts. Each is one string literal, and a key in management/page/files/chinese/overview.js.

// Headlines. The worst finding is the headline if it concerns the cluster.
const (
	textAllHealthy          = "All is well: {nodes} {nodes|node|nodes}, {queues} {queues|queue|queues}."
	textQueuesHealthy       = "All is well: {queues} {queues|queue|queues}."
	textHealthyWithWarnings = "The cluster is healthy. {n} {n|thing needs|things need} attention."
	textNeedAttention       = "{n} {n|thing needs|things need} attention."
)

// Nodes and Raft groups.
const (
	textNoMajority          = "No majority: only {up} of {nodes} nodes {up|is|are} reachable. All durable queues are unavailable. Their messages are safe on disk."
	textNoMetadata          = "No majority: only {up} of {nodes} nodes {up|is|are} reachable. Publishing and logins have stopped. Messages in durable queues are safe on disk."
	textGroupsLost          = "{n} of {groups} queue groups {n|has|have} no majority. The queues in {n|it|them} are unavailable. Their messages are safe on disk."
	adviceNoMajority        = "Start the stopped nodes with their data, in any order, or repair the network. Service resumes automatically. Only if the nodes are permanently lost, read “warren recover --help”. This command waits for the nodes:"
	textNodeDown            = "{node} has been unreachable for {silent_ms}."
	textNodeDownNoTolerance = "{node} has been unreachable for {silent_ms}. The cluster works, but the loss of another node can stop it."
	textNodeDownTolerated   = "{node} has been unreachable for {silent_ms}. The cluster works, and tolerates the loss of {spare} more {spare|node|nodes}."
	adviceNodeNeeded        = "Start this node with its data. It cannot be removed without a majority."
	adviceNodeDown          = "Start the node: it catches up automatically. Only if it is permanently lost, remove it with “{forget}” and add a new node. This command waits for the node:"
	adviceNodeStopped       = "It was shut down, so this becomes a warning only after five minutes. Stop no other node meanwhile. This command waits for the node:"
	adviceNodeReplaced      = "A running node has the same name. If the old node is permanently lost, remove it:"
	textUnresponsive        = "{node} is connected but did not respond in time. Findings about its queues may be missing."
	adviceUnresponsive      = "Check the CPU load, the disk and the log of the node."
	textElecting            = "{n} Raft {n|group is|groups are} electing a leader."
	adviceElecting          = "An election takes a few seconds. The queues resume afterwards."
	textNoLeader            = "{n} Raft {n|group has|groups have} a majority but no leader."
	adviceNoLeaderDisks     = "An election needs working disks on most of their nodes ({group_nodes}), so repair the stalled disks first. This command lists the groups:"
	adviceNoLeader          = "Check that their nodes ({group_nodes}) can reach each other, and read their logs. This command lists the groups:"
	textSaved               = "{node} has saved data that the cluster lost when it continued from older disks."
	adviceSaved             = "Extract the messages that you need from {dir}, as docs/operate/disaster-recovery.md describes. Then delete that directory."
	textDamaged             = "{node} has {n} damaged {n|replica|replicas}."
	adviceDamaged           = "The other nodes rebuild damaged replicas automatically. Keep them running, and check the disk of this node."
	textOutboxStalled       = "{node} has waited {oldest_ms} for {n} {n|group|groups} to store {waiting_bytes} of messages and acknowledgements."
	adviceOutboxStalled     = "Check that the groups have leaders, and that the node can reach them. The data is in the memory of the node, so a restart would lose it. This command lists the groups:"
	textMemoryAlarm         = "{node} has a memory alarm. Publishers are blocked."
	textMemoryAlarmUse      = "{node} has a memory alarm: it uses {used_bytes} of {limit_bytes}. Publishers are blocked."
	adviceMemoryAlarm       = "Consume the backlog, or give the node more memory. On that node, this command shows its memory use:"
	textMemoryExhausted     = "{node} is nearly out of memory: it uses {used_bytes}, and its sockets {socket_bytes}. New connections wait."
	adviceMemoryExhausted   = "Spread busy or stalled connections over more nodes, delete unused queues, or give the node more memory. On that node, this command shows its memory use:"
	textBudgetStalled       = "On {node}, the memory for {holder} has been full for {stalled_ms} without progress: {used_bytes} of {limit_bytes}."
	adviceBudgetStalled     = "Work that needs this memory waits. Look for clients that do not read or commit, and for unavailable queues. On that node, this command shows all holders:"
	textRetainedFull        = "On {node}, the memory for retained MQTT topics is full: {used_bytes} of {limit_bytes}. New topics are refused."
	adviceRetainedFull      = "Delete retained messages that are no longer needed, or give the nodes more memory. This command lists them:"
	textDiskAlarm           = "{node} has a disk alarm. Publishers are blocked."
	textDiskAlarmFree       = "{node} has a disk alarm: {free_bytes} are free, and the limit is {limit_bytes}. Publishers are blocked."
	adviceDiskAlarm         = "Free disk space, or consume the backlog. Publishing resumes automatically."
	textUnfitDiskAlarm      = "{node} is unfit to lead queues, because it has a disk alarm."
	textUnfitMemoryAlarm    = "{node} is unfit to lead queues, because it has a memory alarm."
	adviceUnfitMemoryAlarm  = "Fitter nodes take over its durable queues. Its transient and exclusive queues stay, so consume or purge those."
	textUnfitNoCommits      = "{node} is unfit to lead queues, because it cannot commit their messages."
	adviceUnfitNoCommits    = "Other nodes take over if they form a healthy majority. Check the network between the nodes, their disks and their logs."
	textUnfitSlowDisk       = "{node} is unfit to lead queues, because its disk is much slower than those of the other nodes."
	adviceUnfitSlowDisk     = "Fitter nodes take over its queues. Check the disk for errors, other workloads and an IOPS limit. To move its clients too, run this command on that node:"
	textUnfitStalls         = "{node} is unfit to lead queues, because it often responds late."
	adviceUnfitStalls       = "Fitter nodes take over its queues. Check its CPU quota, swapping, other workloads on its host, and its network. To move its clients too, run this command on that node:"
	textUnfitRecovering     = "{node} was recently unfit to lead queues ({reason})."
	adviceUnfitRecovering   = "It gets queues back once it has been well for a minute, or for up to eight minutes after relapses."
	textRefusing            = "{node} refuses new clients: {reason}."
	adviceRefusing          = "Restart applications that leak connections or channels, or raise the limit. This command lists the connections:"
	textNotReady            = "{node} is not ready, because {reason}."
	adviceNotReady          = "Load balancers that check its readiness send clients to healthier nodes until this ends."
	textMTUFault            = "The network between {node} and {peer} drops large packets."
	adviceMTUFault          = "Check the MTU of their interfaces, and of tunnels and overlay networks between them. Until then, they relay the traffic or send smaller packets where they can."
	textMaintenance         = "{node} is in maintenance mode and accepts no clients."
	textNoService           = "No node accepts clients."
	adviceMaintenance       = "After the maintenance, run this command on that node:"
	textCertificateExpiring = "The TLS certificate {file} on {node} expires in {left_ms}."
	textCertificateExpired  = "The TLS certificate {file} on {node} has expired."
	adviceCertificate       = "Replace the file, then run this command on that node:"
	textClusterPort         = "The cluster port of {node} is not fully protected."
	adviceClusterPort       = "The node reports: {warnings}"
)

// Queues and exchanges.
const (
	textUnavailable        = "Queue {queue} is unavailable: its group has no leader."
	adviceUnavailable      = "Its messages are safe on disk. The queue resumes when a majority of its nodes has elected a leader."
	textFallingBehind      = "Consumers of {queue} are falling behind by {growth}/s. Ready: {ready}. Unacknowledged: {unacked}."
	adviceFallingBehind    = "Add consumers if they are busy. Raise their prefetch count if they are idle between deliveries."
	adviceKeysBehind       = "The queue is ordered by key, so only one consumer at a time works on a key. If a few keys have most of the messages, handle them faster or use finer keys. This command shows the messages:"
	textAtRateLimit        = "Queue {queue} delivers at its limit of {rate}/s and grows by {growth}/s. Ready: {ready}."
	adviceAtRateLimit      = "Raise max-delivery-rate, or publish less. More consumers would not help."
	textPaused             = "Queue {queue} has been paused for {paused_ms}."
	advicePaused           = "It delivers no messages until it is resumed."
	textNoConsumerGrowing  = "Queue {queue} has no consumer and grows by {growth}/s. Ready: {ready}."
	textNoConsumer         = "Queue {queue} has no consumer, and its oldest message has waited {age_ms}. Ready: {ready}."
	textAbandoned          = "Queue {queue} has no consumer: the last one left {absent_ms} ago. Ready: {ready}."
	textAbandonedLosing    = "Queue {queue} is losing messages, and has no consumer: the last one left {absent_ms} ago. Ready: {ready}."
	textCrashing           = "Consumers of {queue} have left {n} times without acknowledging any message. Ready: {ready}."
	adviceCrashing         = "A message may crash them: read their logs. A delivery limit with a dead-letter exchange sets such messages aside. This command shows the messages:"
	adviceNoConsumer       = "Start its consumers. If the queue is obsolete, unbind it or limit its length. This command shows its messages:"
	textSessionOffline     = "The MQTT client {client} is offline, and its session keeps {ready} {ready|message|messages}."
	adviceSessionOffline   = "The client receives them when it reconnects. If it is gone for good, use “warren ctl delete_mqtt_session”. This command shows the session:"
	textDeadLetters        = "Queue {queue} holds {n} dead {n|letter|letters}."
	textDeadLettersGrow    = "Queue {queue} holds {n} dead {n|letter|letters}, and receives {growth}/s more."
	adviceDeadLetters      = "Inspect the dead letters, fix the cause, and retry them."
	adviceRetryDeadLetters = "Inspect the dead letters and fix the cause. This command then returns them to their queues:"
	textUnroutable         = "Exchange {exchange} could not route {n} recent {n|message|messages}."
	adviceNoSuchQueue      = "The default exchange routes by the name of the queue, and no such queue existed. Declare it, or correct the routing key. This command shows the key:"
	adviceUnroutable       = "No binding matched. Compare the routing keys with the bindings, or set an alternate exchange. This command shows the key, and the changes of bindings:"
	textIncomplete         = "Some queues or links could not be examined, so findings may be missing."
	adviceIncomplete       = "Try again. If this persists, check the load of the nodes."
)

// Links.
const (
	textLinkDown      = "Link {link} has been down for {down_ms}: {reason}"
	textLinkStarting  = "Link {link} has been connecting for {down_ms}."
	adviceLinkDown    = "Check the peer, the network, and the URIs, credentials and permissions of the link. It reconnects automatically unless its reconnect-delay is 0. Messages wait at the source."
	textLinkBlocked   = "Link {link} is blocked: {reason}"
	adviceLinkBlocked = "Clear the alarm at the destination, or make room in its queue. The link resumes automatically."
	textLinkStalled   = "Link {link} has waited {oldest_ms} for its destination to confirm a message."
	adviceLinkStalled = "Check the network and the destination, whose queue may have no leader. Restart the link if both are healthy."
	textLinkFailed    = "Link {link} failed a moment ago: {reason}"
	adviceLinkFailed  = "A single failure needs no action. If this notice stays, the link fails repeatedly: fix the reported cause."
)

// The failures that the cluster tolerates.
const (
	textToleratesNothing  = "The cluster has no redundancy to spare: the loss of one node can stop queues."
	textToleratesNodes    = "The cluster tolerates the loss of {nodes} {nodes|node|nodes}."
	textToleratesNoZone   = "The cluster tolerates the loss of {nodes} {nodes|node|nodes}, but not of a whole zone."
	textToleratesZones    = "The cluster tolerates the loss of {nodes} {nodes|node|nodes} or {zones} whole {zones|zone|zones}."
	textToleranceUnknown  = "Not all nodes responded. Without them, the cluster tolerates the loss of {nodes} {nodes|node|nodes}."
	textToleranceExceeded = "The cluster has lost more nodes than it tolerates."
)

// Redundancy and zones.
const (
	textAffected              = "This concerns {affected} {affected|queue|queues}: {affected_queues}"
	textRebuilding            = "{node} is rebuilding {n} {n|replica|replicas} from the other nodes."
	adviceRebuilding          = "Keep the other nodes running until it has finished."
	textLagging               = "{node} has {n} {n|replica|replicas} that {n|has|have} not caught up."
	adviceLagging             = "A node catches up by itself after a start. Stop no other node meanwhile. If this persists, check the disk, the network and the log of the node."
	textGroupStalled          = "{n} Raft {n|group has|groups have} a leader but {n|has|have} committed nothing for {stalled_ms}."
	adviceGroupStalled        = "Check the disks and the logs of their nodes ({group_nodes}), and the network between them. This command lists the groups:"
	textGroupSaturated        = "{n} Raft {n|group is|groups are} near the limit of one CPU core, while other cores are idle."
	adviceGroupSaturated      = "Split a busy queue into several, which can then use different groups. If all groups are busy, add nodes. This command lists the groups:"
	textTooFewVoters          = "{n} Raft {n|group has|groups have} fewer than {replicas} voting replicas."
	adviceTooFewVoters        = "A new replica votes once it has copied its data. Wait for that, and keep all nodes running and out of maintenance mode. This command lists the groups:"
	textChangeStalled         = "A change of the replicas of {n} Raft {n|group|groups} has been pending for {pending_ms}."
	adviceChangeStalled       = "Unless much data is being copied, check that all nodes are up and have free disk space, and read their logs. This command lists the groups:"
	textTooFewNodes           = "The cluster has only {nodes} nodes for {replicas} replicas."
	adviceTooFewNodes         = "Add {missing} {missing|node|nodes}. The replicas are created automatically."
	textZonesLimit            = "The zones allow only 3 of {replicas} replicas, because no zone may hold a majority."
	adviceZonesLimit          = "Add {missing} {missing|node|nodes} in a new zone, or in one that has a single node: {zones}."
	textZoneMissing           = "{n} {n|node has|nodes have} no zone, although others have one: {nodes}."
	adviceZoneMissing         = "Set node.zone on every node, and restart it. Until then, placement assumes that a node without a zone fails alone."
	textOneZone               = "All nodes are in the zone {zone}. Its loss would stop the cluster."
	textTwoZones              = "The nodes are in only two zones: {zones}. One of them always holds half or more of the replicas of a group."
	adviceTooFewZones         = "To survive the loss of any zone, run nodes in at least three zones."
	textZoneCritical          = "The loss of {n|the zone|any of the zones} {zones} would stop queues: {groups} Raft {groups|group depends|groups depend} on one zone."
	textZoneCriticalForAll    = "The loss of {n|the zone|any of the zones} {zones} would stop queues or the whole cluster: the metadata depends on one zone."
	adviceZoneCritical        = "Start the nodes that are down. With three or more zones and all nodes running, the replicas move automatically."
	textMixedVersions         = "The nodes run different versions: {versions}."
	adviceMixedVersions       = "Finish the upgrade, or return all nodes to the previous version."
	textLevelHeld             = "The feature level is held at {level}, although all nodes support level {supported}."
	adviceLevelHeld           = "New features stay off until you release it. After that, the nodes cannot be downgraded."
	textSizeRequested         = "{n} {n|queue asks|queues ask} for more replicas than the {actual} that {n|it has|they have}, in x-quorum-initial-group-size, target-group-size or x-initial-cluster-size."
	adviceSizeSetting         = "The number of replicas is a setting of the whole cluster. This command raises it:"
	adviceSizeNodesAndSetting = "The number of replicas is a setting of the whole cluster. Add {missing} {missing|node|nodes}, spread over the zones if there are any, and run this command:"
	adviceSizeNodes           = "Add {missing} {missing|node|nodes}, spread over the zones if there are any. The replicas are created automatically."
	adviceSizeOtherFinding    = "The cluster is set to create these replicas. Keep all nodes running until it has finished."
	adviceSizeExcessive       = "Five replicas are the maximum. They survive the loss of any two nodes."
	textRedundancyReduced     = "The cluster has reduced redundancy."
	textWorkStalled           = "A part of the cluster does not respond, or makes no progress."
	adviceDegraded            = "Tell an administrator. The details require the tag monitoring."
)

// Work that makes no progress.
const (
	textHeld              = "{consumers} {consumers|consumer|consumers} of {queue} {consumers|holds|hold} {n} {n|message|messages} and {consumers|has|have} acknowledged none for {stalled_ms}."
	adviceHeld            = "Check or restart the consumers. If their jobs take this long, set consumer-timeout in a policy for the queue: half of that time is then allowed."
	adviceStuckHolder     = "Check the client on {connection} ({client}), which holds {held} {held|message|messages}. If its jobs take this long, set consumer-timeout in a policy for the queue. This command closes the connection, which returns its messages:"
	textConsumerBlocked   = "A consumer of {queue} cannot acknowledge messages, because it publishes on the same connection, which is blocked."
	adviceConsumerBlocked = "Give the client on {connection} ({client}) separate connections for publishing and consuming. It holds {held} {held|message|messages} until publishing resumes. This command closes the connection, which returns its messages:"
	textLooping           = "Consumers of {queue} return its messages and acknowledge none: {n} redeliveries in half a minute."
	adviceLooping         = "Read the errors of the consumers. A delivery limit with a dead-letter exchange removes messages that always fail."
	adviceLoopingHolder   = "Read the errors of the client on {connection} ({client}). A delivery limit with a dead-letter exchange removes messages that always fail. This command stops the deliveries until resume_queue:"
	textStarved           = "Consumers of {queue} receive no messages. Ready: {ready}."
	adviceStarved         = "Check that the consumers read from their connections, have not paused their channels, and do not fill a shared prefetch limit with other queues."
	adviceStarvedHolder   = "Check that the client on {connection} ({client}) reads from its connection, has not paused its channel, and does not fill a shared prefetch limit with other queues. This command closes the connection, which returns its messages:"
	textDeadLettersWait   = "{n} dead {n|letter|letters} of {queue} {n|has|have} waited up to {stalled_ms} for a destination."
	textDelayedWait       = "{n} due {n|message|messages} of the delayed exchange {exchange} {n|has|have} waited up to {stalled_ms} for a destination."
	textCommittedWait     = "{n} {n|message|messages} from transactions of {queue} {n|has|have} waited up to {stalled_ms} for a destination."
	textMQTTWait          = "MQTT wills or QoS 2 messages have waited up to {stalled_ms} for a destination."
	textMovedWait         = "A move of {n} {n|message|messages} from {queue} has waited {stalled_ms} for its destination."
	adviceHandoverStalled = "A destination queue is full, unavailable or missing, or the dead letters would return to their own queue in a cycle. The messages continue when it accepts them. To delete those that wait for a full queue, except moved ones, use “warren ctl drop_waiting_messages”. This command lists the messages for full and missing queues:"
	textQueueFull         = "Queue {queue} has reached its length limit, and has recently refused {n} {n|message|messages}."
	adviceQueueFull       = "Consume its messages, or raise its limit."
	textKeyHeld           = "In queue {queue}, {n} {n|message|messages} with the key {key} {n|has|have} waited {stalled_ms} for an earlier one."
	textLookAheadFull     = "Queue {queue} has had idle consumers for {stalled_ms}, because its look-ahead is full. {n} waiting {n|message has|messages have} the key {key}."
	adviceKeyBlocked      = "The messages of a key are delivered one at a time. Find out why its oldest message is slow or fails, or use finer keys. This command shows that message:"
	adviceKeyHolder       = "The messages of a key are delivered one at a time. Check the client on {connection} ({client}), which holds the oldest one. This command closes the connection, which returns its messages:"
	textRelocationStalled = "Queue {queue} has been moving to another group for {stalled_ms}."
	textSomeDeadLetters   = "Queue {queue} holds dead letters among other messages. Ready: {ready}."
	textLinkUnassigned    = "Link {link} is waiting for a node to run it."
	adviceLinkUnassigned  = "This takes a few seconds after a link is created or its node stops. If it persists, check that a node is running and not in maintenance mode."
)

// Texts about a passive cluster.
const (
	textStandbyHealthy   = "This standby is healthy, and {lag_ms} behind its primary."
	textStandbyBehind    = "This standby is {lag_ms} behind its primary."
	adviceStandbyBehind  = "A promotion would lose the changes of that time. Check the primary, the network, and the disks of this cluster."
	adviceStandbyProblem = "The last attempt failed: {reason}"
	textFirstCopy        = "This standby has not completed its first copy after {lag_ms}."
	textIncompleteCopy   = "This standby ran out of disk space and has deleted a part of its copy. It is {lag_ms} behind."
	adviceFirstCopy      = "It cannot replace the primary until the copy is complete."
	textRoleChanging     = "This cluster refuses clients during a promotion or a handover. Its state is {role}."
	adviceRoleChanging   = "If that lasts for minutes, check the other cluster and the network between the two."
	textSuperseded       = "This cluster has stopped serving, because its standby was promoted."
	adviceSuperseded     = "Take a backup if you need its last messages. Then make it the standby of the new primary."
	textMismatch         = "This cluster cannot serve, because its disks were restored from instants that do not match."
	adviceMismatch       = "Restore other snapshots, or accept that some messages may be lost or doubled."
)

// Texts about the other cluster of a pair.
const (
	textTwoPrimaries         = "There may be two primaries, this cluster and {cluster}: {reason}."
	adviceTwoPrimaries       = "Keep clients away from one of them, back it up, and make it follow the other. If both are meant to serve, end the pairing with standby unpair."
	textStandbyLags          = "The standby {cluster} is {lag_ms} behind."
	textStandbyStalled       = "The standby {cluster} is {lag_ms} behind: {reason}."
	textStandbyCopies        = "The standby {cluster} has not completed its first copy after {lag_ms}."
	adviceStandbyStalled     = "Run doctor on the standby. If it no longer exists, end the pairing with standby unpair."
	textTestPromotion        = "This cluster was promoted for a test, and copies nothing from its primary."
	adviceTestPromotion      = "End the test with standby follow --discard, or make the promotion real with standby promote."
	textDiverged             = "This standby has stopped copying, because the primary does not continue its data."
	textUnpaired             = "This standby copies nothing, because its pairing has ended."
	adviceUnpaired           = "It still has its data. Promote it, or make it follow a primary."
	textPrimaryUnreachable   = "This standby cannot reach some running nodes of its primary: {nodes}."
	advicePrimaryUnreachable = "The loss of the other nodes would look like the loss of the site. Repeat standby follow with a URL for each node, or with that of a load balancer without session affinity."
)

// Lost messages.
const (
	textLettersUnroutable   = "Queue {queue} has recently given up {n} dead {n|letter|letters} that reached no queue."
	adviceLettersUnroutable = "Check that its dead-letter exchange exists, and has a binding to another queue that matches them. Then undo their entry in the trash, if it has one. This command counts its removed messages:"
	textLettersCycle        = "Queue {queue} has recently dropped {n} dead {n|letter|letters} to end a cycle: {n|it|they} would have returned to a queue that had dead-lettered {n|it|them}."
	adviceLettersCycle      = "A message may go round only if a consumer rejects it on the way. Add consumers, raise the TTL or the length limit, or dead-letter to a queue outside the cycle. The timeline names its queues. This command counts the removed messages:"
	textLettersRefused      = "Queue {queue} has recently given up {n} dead {n|letter|letters}, because a destination was full."
	adviceLettersRefused    = "Make room in the destination, or set dead-letter-strategy to at-least-once for this queue. Then undo their entry in the trash, if it has one. This command counts its removed messages:"
	textOverDelivered       = "Queue {queue} has recently given up {n} {n|message|messages} at its delivery limit."
	textRejected            = "Queue {queue} has recently dropped {n} {n|message|messages} that consumers rejected."
	adviceFailedMessages    = "Read the errors of the consumers. To keep such messages, give the queue a dead-letter exchange. This command counts its removed messages:"
	textExpired             = "Queue {queue} has recently dropped {n} expired {n|message|messages}."
	textOverflowed          = "Queue {queue} has recently dropped {n} {n|message|messages} at its length limit."
	adviceExpired           = "If that is not intended, add consumers, or give the queue a dead-letter exchange. Messages expire by the expiration that their publisher sets, or by the message-ttl of the queue if it has one. This command counts its removed messages:"
	adviceLimitLosses       = "If that is not intended, add consumers, raise the limit, or give the queue a dead-letter exchange. This command counts its removed messages:"
	textUnroutableKey       = "Exchange {exchange} could not route {n} recent {n|message|messages}, among them one with the routing key {key}."
	textQueueExpired        = "Queue {queue} was unused for its x-expires period, and was deleted with {n} {n|message|messages}."
	adviceQueueExpired      = "If that is not intended, keep a consumer connected, or raise x-expires. This command shows when its consumers left:"
	textDelayedLost         = "The delayed exchange {exchange} has recently given up {n} due {n|message|messages} that reached no queue."
	adviceNoSubscriber      = "That is normal for events that have no subscriber, and for replies to clients that have left. If the messages must be kept, bind a durable queue or correct the routing key. This command shows the key:"
)

// Mistakes in declarations.
const (
	textNoDeadLetterExchange = "The dead-letter exchange {destination} of queue {queue} does not exist."
	textNoDeadLetterQueue    = "Queue {queue} sends its dead letters to the queue {destination}, which does not exist."
	textNoAlternate          = "The alternate exchange {destination} of exchange {exchange} does not exist."
	adviceMissingDestination = "Messages that are sent there reach no queue. Declare {destination}, or correct the name in the arguments or the policy."
	textQueueArgument        = "The argument {argument} of queue {queue} has no effect. Did you mean {intended}?"
	textExchangeArgument     = "The argument {argument} of exchange {exchange} has no effect. Did you mean {intended}?"
	adviceQueueArgument      = "Correct the argument with warren ctl change_queue, and then in the program that declares the queue."
	adviceArgument           = "Arguments cannot be changed after the declaration. Use a policy for this setting if it has a policy key, or declare a replacement with the right argument."
)

// Slow work.
const (
	textOldMessage        = "The oldest message of {queue} has waited {age_ms}. Ready: {ready}."
	adviceOldMessage      = "If many messages are ready, add consumers. Otherwise, look for a missing acknowledgement or a low priority. This command shows the messages:"
	textImbalance         = "One consumer of {queue} holds {n} messages, while {consumers} {consumers|other has|others have} lacked work for {stalled_ms}."
	adviceImbalance       = "Give the consumers a low prefetch count (basic.qos), so that messages stay in the queue until a consumer is free."
	adviceImbalanceHolder = "Set a low prefetch count (basic.qos) in the client on {connection} ({client}). This command closes the connection, which returns its messages:"
	textStalledDisk       = "The disk of {node} is stalled: a write has been waiting for {seconds} s."
	adviceStalledDisk     = "Check its volume and the kernel log. If several nodes are affected, check the storage that they share. Do not restart them: they continue when their disks respond."
	textSlowDisk          = "The disk of {node} is slow: a write takes {milliseconds} ms."
	adviceSlowDisk        = "Publisher confirms wait for these writes. Check the disk for other workloads, an IOPS limit and exhausted burst credits."
)

// Disk space and quotas.
const (
	textLargestQueues   = "Largest queues: {largest_queues}."
	textLargestVHosts   = "Largest vhosts: {largest_vhosts}."
	textSpaceEnded      = "{node} has no disk space left for messages."
	textSpaceSteady     = "{node} has {headroom_bytes} of disk space left for messages, and their size is not growing noticeably."
	textSpaceLasts      = "{node} has {headroom_bytes} of disk space left for messages. At their present growth of {growth_bytes}/s, that lasts {left_ms}."
	adviceDiskFilling   = "Shortly before the disk is full, publishes to the largest queues wait. Consume or purge them, or enlarge the disk."
	textQueueBlocked    = "Publishes to {queue} wait, because it fills a disk that is nearly full."
	adviceQueueBlocked  = "Start consumers for it, or enlarge the disk. If nobody needs its messages, this command deletes them:"
	adviceStreamBlocked = "Reading a stream frees nothing. Shorten its retention with a policy, or enlarge the disk."
	textDelaysBlocked   = "Delayed publishes to {exchange} wait, because its messages fill a disk that is nearly full."
	adviceDelaysBlocked = "Enlarge the disk, or drop waiting messages that nobody needs. Publishing also resumes as messages fall due and are consumed."
	textQuotaNear       = "Vhost {vhost} holds {used_bytes} of its quota of {limit_bytes}. At the quota, its publishers wait."
	textQuotaReached    = "Vhost {vhost} has reached its quota of {limit_bytes}. Its publishers wait."
	adviceQuota         = "Consume or purge its queues, shorten the retention of its streams, or raise its limit max-bytes."
)

// Texts about the errors of clients.
const (
	textClientFails      = "{action} by {user} has failed {n} {n|time|times}: {cause}."
	textMoreErrors       = "{user} has {n} more kinds of errors, such as: {cause}."
	textPublishesRefused = "{n} {n|publish|publishes} of {user} {n|was|were} refused, and may be lost: {cause}."

	adviceLoginRefused  = "Correct the credentials of the application, or stop it. To see its address, run:"
	adviceAccessRefused = "Grant the permission, or correct the application. To see its address, run:"
	adviceLimitReached  = "Raise the limit, or find what uses it up. To see the address of the application, run:"
	adviceNotFound      = "Correct the name in the application, or declare what is missing. To see its address, run:"
	adviceClientFails   = "Correct the application. To see its address, run:"
)

// Clocks.
const (
	textClockAhead       = "The clock of {node} is {offset_ms} ahead. The node uses the time of the majority meanwhile, so no message expires early."
	textClockBehind      = "The clock of {node} is {offset_ms} behind. The node uses the time of the majority meanwhile, so no message expires early."
	adviceWrongClock     = "Synchronize the clock of its machine, for example with NTP. The node needs no restart. If that clock is right, synchronize the others."
	textClocksDisagree   = "The clocks of {names} differ by {spread_ms}, and no majority agrees on the time. TTLs, delays and retention end up to that much late."
	adviceClocksDisagree = "Synchronize the clocks of their machines, for example with NTP, and start any node that is down. The nodes need no restart."
)
