package envelope

import "math/rand/v2"

const (
	mqttSeedsEvery = 7
	mqttPrefetch   = 128     // the default of mqtt.prefetch
	mqttBufferFill = 8 << 20 // well below mqtt.max_queued_bytes
	mqttSizeMax    = 16<<20 - overheadBytes
	// The topics of retained messages stay in memory, and their total size is limited.
	retainedMax, retainedBytesMax = 100_000, 200 << 20
	// From retainedFloodMin topics on, a load expects the node to refuse some. No load within costMax has that many.
	retainedFloodMin = 500_000
)

// addMQTT turns some loads into MQTT loads. It has its own random numbers, so that it does not change the others.
func addMQTT(l Load, seed uint64) Load {
	if g := (generator{rand.New(rand.NewPCG(seed, 0x6d717474))}); g.oneIn(mqttSeedsEvery) {
		l.Subscribers = g.pick(persistent, persistent, transient, transient, shared, retained)
		l.QoS = []int{0, 1, 1, 1, 2}[g.IntN(5)]
		l.Event = g.pick(l.Event, l.Event, eventRestart)
	}
	return l
}

func (l Load) usesMQTT() bool { return l.Subscribers != none }

// fitMQTT clears the fields that have no meaning in MQTT, or only in MQTT.
func (l *Load) fitMQTT() {
	if !l.usesMQTT() {
		l.PublishProtocol, l.ConsumeProtocol, l.QoS = replaceIfEqual(l.PublishProtocol, mqtt, amqp), replaceIfEqual(l.ConsumeProtocol, mqtt, amqp), 0
		return
	}
	all := *l
	*l = defaultLoad()
	l.Nodes, l.Messages, l.Size, l.Queues, l.Connections = all.Nodes, all.Messages, min(all.Size, mqttSizeMax), all.Queues, all.Connections
	l.Publishers, l.Prefetch, l.ReadMode, l.Start, l.Standby = all.Publishers, all.Prefetch, all.ReadMode, all.Start, all.Standby
	l.Disk, l.Quota = all.Disk, all.Quota
	l.PublishProtocol, l.ConsumeProtocol, l.Subscribers, l.QoS = mqtt, mqtt, all.Subscribers, min(all.QoS, 2)
	if all.Event != eventPurge && all.Event != eventDelete {
		l.Event = all.Event
	}
	if l.QoS == 0 && l.Subscribers != retained {
		l.PublishMode = replaceIfEqual(all.PublishMode, publishTx, publishConfirms)
	}
	switch l.Subscribers {
	case transient:
		l.Start = startEarly
	case shared:
		l.Consumers = all.Consumers
	case retained:
		l.Size = max(l.Size, 1) // an empty payload clears a retained message
		l.Start = startLate
		if !l.floodsRetained() {
			l.Messages = min(l.Messages, retainedMax, retainedBytesMax/(l.Size+overheadBytes))
		}
	}
}

// mayDropMessages reports whether the protocol lets a correct broker drop messages of the load without a removal reason.
func (l Load) mayDropMessages() bool {
	losesConnections := l.failsNode() || l.disconnects()
	switch {
	case !l.usesMQTT() || l.Subscribers == retained: // each new subscription gets all retained messages
		return false
	case l.PublishMode == publishUnconfirmed:
		return true
	case l.Subscribers == transient:
		return losesConnections || l.mayOverflowSessions()
	}
	return l.QoS == 0 && losesConnections
}

// mayOverflowSessions reports whether the buffer of a transient session can fill up.
func (l Load) mayOverflowSessions() bool {
	return l.Subscribers == transient && l.Messages*(l.Size+overheadBytes) > mqttBufferFill
}

// hasFastSink reports whether the subscribers of the first sink ignore ReadMode. The others must not delay them.
func (l Load) hasFastSink() bool {
	return l.usesMQTT() && l.Queues > 1 && (l.ReadMode == readSlow || l.ReadMode == readStalled)
}

// floodsRetained reports whether the load has more retained topics than a node has memory for.
func (l Load) floodsRetained() bool {
	return l.Subscribers == retained && l.Messages >= retainedFloodMin
}

// ignoresReceiveMaximum reports whether the publishers send bursts as MQTT.js does. Half of the loads do.
func (l Load) ignoresReceiveMaximum() bool { return l.Messages%2 == 1 }

// hasDottedFilter reports whether each subscriber also has a filter that matches the routing key of the messages, but
// not their topic.
func (l Load) hasDottedFilter() bool { return l.Subscribers != retained && l.Size%2 == 1 }
