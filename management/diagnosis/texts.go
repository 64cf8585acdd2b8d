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
	adviceNodeReplaced      = "A running node has the same name. If the old node is permanently lost, remove it so that its replicas are rebuilt:"
	textUnresponsive        = "{node} is connected but did not respond in time. Findings about its queues may be missing."
	adviceUnresponsive      = "Check the CPU load, the disk and the log of the node."
	textElecting            = "{n} Raft {n|group is|groups are} electing a leader."
	adviceElecting          = "An election takes a few seconds. The queues resume afterwards."
	textNoLeader            = "{n} Raft {n|group has|groups have} a majority but no leader."
	adviceNoLeader          = "Check that the nodes can reach each other, and read their logs. This command lists the groups:"
	textDamaged             = "{node} has {n} damaged {n|replica|replicas}."
	adviceDamaged           = "The other nodes rebuild damaged replicas automatically. Keep them running, and check the disk of this node."
	textOutboxStalled       = "{node} has waited {oldest_ms} for {n} {n|group|groups} to store {waiting_bytes} of messages and acknowledgements."
	adviceOutboxStalled     = "Check that the groups have leaders, and that the node can reach them. The data is in the memory of the node, so a restart would lose it. This command lists the groups:"
	textMemoryAlarm         = "{node} has a memory alarm. Publishers are blocked."
	textMemoryAlarmUse      = "{node} has a memory alarm: it uses {used_bytes} of {limit_bytes}. Publishers are blocked."
	adviceMemoryAlarm       = "Consume the backlog, or give the node more memory. On that node, this command shows its memory use:"
	textBudgetStalled       = "On {node}, the memory for {holder} has been full for {stalled_ms} without progress: {used_bytes} of {limit_bytes}."
	adviceBudgetStalled     = "Work that needs this memory waits. Look for clients that do not read or commit, and for unavailable queues. On that node, this command shows all holders:"
	textDiskAlarm           = "{node} has a disk alarm. Publishers are blocked."
	textDiskAlarmFree       = "{node} has a disk alarm: {free_bytes} are free, and the limit is {limit_bytes}. Publishers are blocked."
	adviceDiskAlarm         = "Free disk space, or consume the backlog. Publishing resumes automatically."
	textMaintenance         = "{node} is in maintenance mode and accepts no clients."
	adviceMaintenance       = "After the maintenance, run this command on that node:"
	textCertificateExpiring = "The TLS certificate {file} on {node} expires in {left_ms}."
	textCertificateExpired  = "The TLS certificate {file} on {node} has expired."
	adviceCertificate       = "Replace the file, then run this command on that node:"
	textClusterPort         = "The cluster port of {node} is not fully protected."
	adviceClusterPort       = "The node reports: {warnings}"
)

// Queues and exchanges.
const (
	textUnavailable       = "Queue {queue} is unavailable: its group has no leader."
	adviceUnavailable     = "Its messages are safe on disk. The queue resumes when a majority of its nodes has elected a leader."
	textStuck             = "Consumers of {queue} are stuck: they hold {unacked} {unacked|message|messages} and acknowledge none. Ready: {ready}."
	adviceStuck           = "Check or restart the consumers. Their messages return to the queue when they disconnect."
	textFallingBehind     = "Consumers of {queue} are falling behind by {growth}/s. Ready: {ready}."
	adviceFallingBehind   = "Add consumers if they are busy. Raise their prefetch count if they are idle between deliveries."
	textAtRateLimit       = "Queue {queue} delivers at its limit of {rate}/s and grows by {growth}/s. Ready: {ready}."
	adviceAtRateLimit     = "Raise max-delivery-rate, or publish less. More consumers would not help."
	textPaused            = "Queue {queue} has been paused for {paused_ms}."
	advicePaused          = "It delivers no messages until it is resumed."
	textNoConsumerGrowing = "Queue {queue} has no consumer and grows by {growth}/s. Ready: {ready}."
	textNoConsumer        = "Queue {queue} has no consumer. Ready: {ready}."
	adviceNoConsumer      = "Start its consumers. If the queue is obsolete, unbind it or limit its length."
	textDeadLetters       = "Queue {queue} holds {n} dead {n|letter|letters}."
	textDeadLettersGrow   = "Queue {queue} holds {n} dead {n|letter|letters}, and receives {growth}/s more."
	adviceDeadLetters     = "Inspect the dead letters, fix the cause, and retry them."
	textUnroutable        = "Exchange {exchange} could not route {n} {n|message|messages} in the last minute."
	textUnroutableInVHost = "{n} published {n|message was|messages were} unroutable in the last minute."
	adviceUnroutable      = "No binding matched. Compare the routing keys with the bindings, or set an alternate exchange."
	textIncomplete        = "Some queues or links could not be examined, so findings may be missing."
	adviceIncomplete      = "Try again. If this persists, check the load of the nodes."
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
	textToleratesNothing  = "No node may fail: the loss of one can stop queues."
	textToleratesNodes    = "{nodes} more {nodes|node|nodes} may fail."
	textToleratesNoZone   = "{nodes} more {nodes|node|nodes} may fail, but no whole zone."
	textToleratesZones    = "{nodes} more {nodes|node|nodes} or {zones} whole {zones|zone|zones} may fail."
	textToleranceUnknown  = "Not all nodes responded. Without them, {nodes} more {nodes|node|nodes} may fail."
	textToleranceExceeded = "No node may fail: too many have failed already."
)

// Redundancy and zones.
const (
	textAffected              = "This concerns {affected} {affected|queue|queues}: {affected_queues}"
	textRebuilding            = "{node} is rebuilding {n} {n|replica|replicas} from the other nodes."
	adviceRebuilding          = "Keep the other nodes running until it has finished."
	textLagging               = "{node} has {n} {n|replica|replicas} that {n|has|have} not caught up."
	adviceLagging             = "A node catches up by itself after a start. Stop no other node meanwhile. If this persists, check the disk, the network and the log of the node."
	textGroupStalled          = "{n} Raft {n|group has|groups have} a leader but {n|has|have} committed nothing for {stalled_ms}."
	adviceGroupStalled        = "Check the disks and the logs of their nodes, and the network between them. This command lists the groups:"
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
	textSizeRequested         = "{n} {n|queue asks|queues ask} for more replicas than the {actual} that {n|it has|they have}, in x-quorum-initial-group-size or x-initial-cluster-size."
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
	textLooping           = "Consumers of {queue} return its messages and acknowledge none: {n} redeliveries in half a minute."
	adviceLooping         = "Read the errors of the consumers. A delivery limit with a dead-letter exchange removes messages that always fail."
	textStarved           = "Consumers of {queue} receive no messages. Ready: {ready}."
	adviceStarved         = "Check that the consumers read from their connections, have not paused their channels, and do not fill a shared prefetch limit with other queues."
	textDeadLettersWait   = "{n} dead {n|letter|letters} of {queue} {n|has|have} waited up to {stalled_ms} for a destination."
	textDelayedWait       = "{n} due {n|message|messages} of the delayed exchange {exchange} {n|has|have} waited up to {stalled_ms} for a destination."
	textCommittedWait     = "{n} {n|message|messages} from transactions of {queue} {n|has|have} waited up to {stalled_ms} for a destination."
	textMQTTWait          = "MQTT wills or QoS 2 messages have waited up to {stalled_ms} for a destination."
	textMovedWait         = "A move of {n} {n|message|messages} from {queue} has waited {stalled_ms} for its destination."
	adviceHandoverStalled = "A destination queue is full, unavailable or missing. The messages continue when it accepts them."
	textQueueFull         = "Queue {queue} has reached its length limit, and has recently refused {n} {n|message|messages}."
	adviceQueueFull       = "Consume its messages, or raise its limit."
	textKeyHeld           = "In queue {queue}, {n} {n|message|messages} with the key {key} {n|has|have} waited {stalled_ms} for an earlier one."
	textLookAheadFull     = "Queue {queue} has had idle consumers for {stalled_ms}, because its look-ahead is full. {n} waiting {n|message has|messages have} the key {key}."
	adviceKeyBlocked      = "The messages of a key are delivered one at a time. Find out why its oldest message is slow or fails, or use finer keys."
	textRelocationStalled = "Queue {queue} has been moving to another group for {stalled_ms}."
	textSomeDeadLetters   = "Queue {queue} holds dead letters among other messages. Ready: {ready}."
	textLinkUnassigned    = "Link {link} is waiting for a node to run it."
	adviceLinkUnassigned  = "This takes a few seconds after a link is created or its node stops. If it persists, check that a node is running and not in maintenance mode."
)
