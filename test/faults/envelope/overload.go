package envelope

// One seed in overloadEvery has a crowd or a sick node. Independent draws would rarely combine what these need.
const overloadEvery, overloadFirst = 10, 9

const channelsMax = 2000

// overload returns a load of the nth kind. The kinds repeat.
func (g generator) overload(n uint64) Load {
	l := defaultLoad()
	l.Messages, l.Size = g.logUniform(1000, 30_000), g.logUniform(1, 2000)
	switch n % 6 {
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
	}
	return l
}

func (l *Load) fitOverload() {
	l.Channels = min(l.Channels, channelsMax)
	if l.PublishProtocol != amqp || l.PublishMode != publishUnconfirmed || l.Relay > 0 {
		l.Channels = 1
	}
	if l.Nodes == 1 && (l.Event == eventFreeze || l.Event == eventLimp || l.Event == eventDiskAlarm) {
		l.Event = none
	}
}
