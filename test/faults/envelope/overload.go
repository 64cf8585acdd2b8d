package envelope

import (
	"slices"
	"time"
)

// One seed in overloadEvery has a crowd or a sick node. Independent draws would rarely combine what these need.
const overloadEvery, overloadFirst = 10, 9

const channelsMax, crowdMin = 2000, 500

// overloadCostMax replaces costMax for these loads, because a smaller crowd would not strain a node.
const overloadCostMax = 2 * time.Minute

// One seed in pausedDisksEvery pauses the disks of all nodes.
const pausedDisksFirst, pausedDisksEvery = 38, 100

func (g generator) pausedDisks() Load {
	l := defaultLoad()
	l.Nodes, l.Queues, l.Connections, l.Publishers, l.Event = 3, 3, 3, 3, eventPauseDisks
	l.Messages, l.Size = g.logUniform(1000, 10_000), g.logUniform(1, 2000)
	return l
}

// One seed in bulkImportEvery imports a backlog that is large enough for snapshots, paced flushes and paced deletions.
const bulkImportFirst, bulkImportEvery = 68, 100

func (g generator) bulkImport() Load {
	l := defaultLoad()
	l.Nodes, l.Start, l.Size = 3, startLate, g.logUniform(1000, 100_000)
	l.Messages = g.logUniform(300<<20, 700<<20) / l.Size
	l.Event = g.pick(none, eventPurge, eventDelete, eventBackup, eventRestart)
	return l
}

// overload returns a load of the nth kind. The kinds repeat.
func (g generator) overload(n uint64) Load {
	l := defaultLoad()
	l.Messages, l.Size = g.logUniform(1000, 30_000), g.logUniform(1, 2000)
	switch n % 20 {
	case 0: // many channels publish while their node may not route
		l.Nodes, l.Event, l.PublishMode = 3, eventFreeze, publishUnconfirmed
		l.Publishers, l.Channels, l.Size, l.Messages = g.logUniform(1, 10), g.logUniform(300, channelsMax), 8000, 40_000
	case 1:
		l.IdleQueues = g.logUniform(2000, 25_000)
		l.Observers = 50_000 / l.IdleQueues
	case 2: // deliveries fill the sockets
		l.Queues, l.Size, l.Messages, l.ReadMode = g.logUniform(150, 250), 64<<10, 48, readStalled
		l.Connections, l.ConsumeProtocol = l.Queues, g.pick(amqp, amqpV10, stomp)
	case 3:
		l.Nodes, l.Queues, l.Connections, l.Publishers, l.Event = 3, 3, 3, 3, eventLimp
	case 4:
		l.Nodes, l.Queues, l.Connections, l.Publishers, l.Event = 3, 3, 3, 3, eventDiskAlarm
	case 5: // more of the largest messages arrive at once than the node can hold
		l.Size, l.Messages, l.Publishers = g.logUniform(8<<20, 16<<20), 32, 32
	case 6: // a fleet of devices connects for the first time
		l.Nodes, l.Subscribers, l.QoS, l.Queues, l.Messages = 3, persistent, 1, g.logUniform(2000, 5000), 2
	case 7: // a consumer without a prefetch takes whatever it gets
		l.Messages, l.Size, l.ReadMode, l.AckMode = g.logUniform(2_000_000, 3_000_000), 1, readWithholding, ackMultiple
	case 8: // more retained topics than fit into memory
		l.Subscribers, l.Messages, l.Size, l.Publishers = retained, g.logUniform(retainedFloodMin, 1_000_000), 1, 8
	case 9:
		l.Nodes, l.Queues, l.Connections, l.Publishers, l.Event = 3, 3, 3, 3, eventSlowDisk
	case 10:
		l.Nodes, l.Publishers, l.Size, l.Event = 3, g.logUniform(3, 300), 8000, eventNoMajority
		l.PublishProtocol, l.PublishMode = g.pick(amqp, amqpV10, stomp), g.pick(publishConfirms, publishUnconfirmed)
	case 11: // a crowd of consumers reconnects
		l.Nodes, l.Consumers, l.Prefetch, l.ReadMode = 3, g.logUniform(2000, 5000), 1, readThenReconnect
		l.Connections, l.ConsumeProtocol = l.Consumers, g.pick(amqp, amqpV10, stomp)
	case 12: // a burst exceeds the buffers of many transient subscribers that keep reading
		l.Subscribers, l.QoS, l.Queues, l.ReadMode = transient, 1, g.logUniform(10, 40), readSlow
		l.Messages, l.Size = 10_000, 4000
	case 13: // publishers fill their sockets
		l.Publishers, l.PublishProtocol, l.Messages, l.Size = g.logUniform(crowdMin, 1500), g.pick(amqp, amqpV10, stomp), 100_000, 4000
	case 14: // a crowd of consumers times out
		l.Nodes, l.Consumers, l.Prefetch, l.Timeout = 3, g.logUniform(2000, 5000), g.logUniform(1, 10), 2000
		l.Connections, l.Messages = g.logUniform(3, 300), 30_000
		l.ReadMode, l.Event = g.pick(readSlow, readStalled, readWithholding), g.pick(none, eventRestart)
	case 15:
		l = g.waitingDeadLetters(g.pick(none, eventRestart, eventBackup))
	case 16:
		l = g.waitingDeadLetters(eventDropWaiting)
	case 17: // many queues change at once
		l.Nodes, l.Queues, l.Connections, l.Redeclarers = 3, g.logUniform(500, 2000), 8, 8
		l.Messages, l.Start, l.UrgentEvery = 100_000/l.Queues, startLate, 3
		l.ReadMode, l.Prefetch, l.Change = readStalled, 1, g.pick(changePriority, changeDurable)
		if l.Change == changeDurable {
			l.Kind = transient
		}
	case 18: // a crowd of old clients declares a queue that has changed
		l.Nodes, l.Redeclarers, l.Change = 3, g.logUniform(1000, 3000), g.pick(changeLimit, changePriority, changeSingle)
	case 19: // a flood of errors
		l.Nodes, l.Mistakes = 3, g.logUniform(50_000, 200_000)
	}
	return l
}

// waitingDeadLetters returns a load in which the dead letters of many queues wait in line for one full queue.
func (g generator) waitingDeadLetters(event string) Load {
	l := defaultLoad()
	l.Nodes, l.Queues, l.Size = 3, g.logUniform(1, 2000), g.logUniform(1, 2000)
	l.Messages = 100_000 / l.Queues
	l.TTL, l.DeadLetterKind, l.DeadLimit = 1, durable, g.logUniform(retriedQueueLimitMin, 5000)
	l.Start, l.ReadMode, l.Prefetch, l.Event = startLate, readStalled, 1, event
	return l
}

func (l *Load) fitOverload() {
	if l.DeadLetterKind == none {
		l.DeadLimit = 0
	}
	if l.DeadLimit == 0 {
		l.Event = replaceIfEqual(l.Event, eventDropWaiting, none)
	}
	if l.Kind == stream || l.usesMQTT() || l.AckMode == ackHolding { // a holder that has timed out would get nothing more
		l.Timeout = 0
	}
	l.Channels = min(l.Channels, channelsMax)
	if l.PublishProtocol != amqp || l.PublishMode != publishUnconfirmed || l.Relay > 0 {
		l.Channels = 1
	}
	if l.Nodes == 1 && slices.Contains([]string{eventFreeze, eventLimp, eventDiskAlarm, eventSlowDisk, eventNoMajority}, l.Event) {
		l.Event = none
	}
}
