package envelope

import "time"

// A runaway is a load that is larger than its space, which is a small disk or a quota. The nodes must block its
// publishers, and go on serving the bystanders. Its event is the remedy: a purge, a deletion, or just the consumers.

// runaways are the loads of TestRunaways. Each runs on one node and on three.
var runaways = map[string]string{
	"durable":   "disk=512 messages=14000 size=50000 start=late prefetch=100",
	"purged":    "disk=512 messages=14000 size=50000 start=late prefetch=100 event=purge",
	"transient": "disk=512 messages=14000 size=50000 start=late prefetch=100 kind=transient",
	"exclusive": "disk=512 messages=14000 size=50000 start=late prefetch=100 kind=exclusive",
	"stream":    "disk=512 messages=14000 size=50000 start=late prefetch=100 kind=stream event=delete",
	"delayed":   "disk=512 messages=14000 size=50000 start=late prefetch=100 delay=15000",
	"mqtt":      "disk=512 messages=14000 size=50000 start=late via=mqtt protocol=mqtt subscribers=persistent qos=1",
	"amqp10":    "disk=512 messages=14000 size=50000 start=late prefetch=100 via=amqp10",
	"stomp":     "disk=512 messages=14000 size=50000 start=late prefetch=100 via=stomp",

	"publishers":   "disk=512 messages=42000 size=16000 reading=slow prefetch=100 publishers=1000",
	"large":        "disk=512 messages=360 size=2000000 start=late prefetch=2 publishers=30",
	"dead-letters": "disk=512 messages=14000 size=50000 start=late prefetch=100 ttl=1 dead=durable",
	"queues":       "disk=512 messages=170 size=4000 reading=slow prefetch=1 queues=1000",

	"absence": "disk=512 messages=14000 size=50000 start=late prefetch=100 beside=absence",
	"moves":   "disk=512 messages=14000 size=50000 start=late prefetch=100 beside=moves",

	"quota":           "quota=128 messages=5000 size=50000 start=late prefetch=100",
	"quota-transient": "quota=128 messages=5000 size=50000 start=late prefetch=100 kind=transient event=purge",
}

func (l Load) isRunaway() bool { return (l.Disk > 0 || l.Quota > 0) && !l.givesWay() }

// fitRunaway keeps only what a blocked publisher can report, and a remedy that frees space.
func (l *Load) fitRunaway() {
	if !l.isRunaway() {
		return
	}
	l.PublishMode, l.Batch, l.Channels, l.Standby = publishConfirms, 1, 1, none

	switch {
	case l.Kind == stream: // reading frees nothing
		l.Event, l.PublishProtocol = eventDelete, replaceIfEqual(l.PublishProtocol, stream, amqp)
	case l.Event != eventPurge:
		l.Event = none
	}
}

// publishPause lets the copies of a runaway's messages grow by 50 MB a second. Its publisher then also awaits each
// confirm, because a few hundred kilobytes in flight could multiply to more than the disk holds.
func (l Load) publishPause() time.Duration {
	if !l.isRunaway() || l.Queues == 1 {
		return 0
	}
	return time.Duration(l.Size*l.Queues) * time.Second / 50e6
}

// restartedNodes returns the indexes of the nodes that a runaway kills in turn, so that each leader fails once.
func (l Load) restartedNodes() (indexes []int) {
	switch {
	case !l.isRunaway() || l.Nodes == 1:
		return nil
	case !l.hasInMemoryQueues():
		for i := range l.Nodes {
			indexes = append(indexes, i)
		}
	case l.Queues == 1: // it would be lost with its node, which is the first or the second
		indexes = []int{l.Nodes - 1}
	}
	return indexes
}

// bystanderVHost returns the vhost of the bystanders. At a quota, a queue of the same vhost goes on only while it has
// consumers, which a failover interrupts.
func (l Load) bystanderVHost() string {
	if l.Quota > 0 && len(l.restartedNodes()) > 0 {
		return "neighbour"
	}
	return "/"
}
