package envelope

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Load describes one run. Publishers send Messages to an exchange that copies each message to all Queues.
// In an MQTT load, Queues is the number of subscribers, or of the groups of shared subscriptions.
//
// The peak of a run is the moment when the backlog and the nodes' buffers are largest. Event is injected
// then, and afterwards the consumers drain the queues.
type Load struct {
	Nodes       int
	Size        int // of a body, in bytes
	Messages    int
	Queues      int
	Consumers   int // in total; each queue has at least one
	Connections int // consumer connections; those in excess of Consumers are idle
	Publishers  int
	Channels    int // over which each publisher spreads its messages
	IdleQueues  int // further queues, which get no messages
	Observers   int // agents that poll the lists of the HTTP API
	Redeclarers int // clients that declare the queues as before, while they change
	Mistakes    int // errors of other clients, each with a new name
	Prefetch    int // 0 is unlimited
	Batch       int // messages in a transaction
	Relay       int // workers pass the messages on to the exchange in atomic transactions of this size; 0 for none
	UrgentEvery int // one in this many messages has high priority; 0 disables priorities
	Keys        int // the queues are ordered by key, and the messages use this many keys in turn; 0 for none
	Concurrency int // the messages of a key that may be out at once
	TTL         int // in milliseconds; 0 for none
	Limit       int // maximum length of each queue; 0 for none
	DeadLimit   int // maximum length of the dead-letter queue, for which at-least-once dead letters wait; 0 for none
	Timeout     int // consumer timeout in milliseconds; 0 for none
	Delay       int // in milliseconds; 0 for none
	Rate        int // deliveries per second of each queue; 0 for no limit
	QoS         int // of MQTT subscriptions; confirmed publishes have at least QoS 1
	Disk        int // the size of each node's disk in MiB, for a runaway; 0 for the machine's disk
	Quota       int // max-bytes of the vhost in MiB, for a runaway; 0 for none
	Keep        int // keep-acknowledged in seconds; 0 for none
	Rounds      int // how often the event purges or deletes, on a small disk; 0 for a runaway

	Kind            string
	Subscribers     string // the kind of MQTT subscribers; none in loads of other protocols
	Overflow        string
	DelayedBy       string // what holds the messages during the Delay
	DeadLetterKind  string // the kind of the dead-letter queue
	Link            string // the kind of link that feeds each queue from another vhost
	PublishMode     string
	PublishProtocol string
	ConsumeProtocol string
	FetchMode       string // whether consumers subscribe or poll
	Start           string // when the consumers and shovels start
	ReadMode        string // how consumers read until the peak; afterwards, all are fast
	AckMode         string
	Paused          string // when the queues are paused; they are resumed after the event
	Event           string // the fault or operation at the peak
	Standby         string // when a warm standby copies the cluster
	Change          string // how the queues change at the peak
	Recall          string // how kept messages are brought back
	Beside          string // what else happens while a small disk fills

	// Only TestBackstop sets these, so they have no text form.
	accountOff string // the memory account that the nodes switch off
	flood      string // what clients create, before the load, until a node refuses
	// drive, if set, names the limit to which the run takes a node, in place of all other work.
	drive string
}

// The values of a Load's options.
const (
	none = "none"

	durable, transient, exclusive, stream          = "durable", "transient", "exclusive", "stream"
	dropHead, rejectPublish, rejectPublishDLX      = "drop-head", "reject-publish", "reject-publish-dlx"
	shovel, federation                             = "shovel", "federation"
	publishConfirms, publishUnconfirmed, publishTx = "confirms", "unconfirmed", "transactions"
	amqp, amqpV10, stomp, mqtt                     = "amqp", "amqp10", "stomp", "mqtt"
	persistent, shared, retained                   = "persistent", "shared", "retained"
	startEarly, startLate                          = "early", "late" // before or after publishing

	pausedEarly, pausedAtPeak = "early", "peak" // before publishing, or just before the event

	delayedByExchange, delayedByQueue = "exchange", "queue" // in a queue, each message has an ID

	fetchConsume, fetchGet = "consume", "get"

	besideAbsence, besideMoves = "absence", "moves" // the last node is down, or a queue moves between the groups

	recallUndo, recallReplay = "undo", "replay" // after the event, or after the queues are drained

	standbyEarly, standbyLate = "early", "late" // it follows from the start, or from the peak
	standbyFrozen             = "frozen"        // it follows from the start, but stands still until the peak
	standbyDown               = "down"          // like standbyFrozen, but it is killed and restarted

	readFast, readSlow, readStalled = "fast", "slow", "stalled"
	readThenReconnect               = "reconnecting" // slow, and all reconnect at the peak
	readThenDisconnect              = "leaving"      // take a few messages and disconnect
	readWithholding                 = "withholding"  // fast, but without acknowledgements

	ackSingle, ackMultiple, ackAuto = "single", "multiple", "automatic"
	ackReversed, ackReject          = "reversed", "rejecting"
	ackHolding                      = "holding" // ack each delivery separately, but the first one last

	eventPurge, eventDelete, eventBackup      = "purge", "delete", "backup"
	eventRestart, eventRestartAll, eventPause = "restart", "restart-all", "pause"
	eventResize                               = "resize"       // five replicas become three and five again; then two nodes restart
	eventDropWaiting                          = "drop-waiting" // the dead letters that wait are listed and dropped

	// These events strike the node that leads the metadata.
	eventFreeze    = "freeze"     // it stands still for a few seconds
	eventLimp      = "limp"       // it stands still for most of each second, and must hand over its groups
	eventDiskAlarm = "disk-alarm" // it has a disk alarm, and must hand over its groups
	eventSlowDisk  = "slow-disk"  // its syncs are delayed, and it must hand over its groups

	eventNoMajority = "no-majority" // all nodes but the first stand still
	eventPauseDisks = "pause-disks" // the syncs of all nodes wait, and no node may exit
)

// field is a number or an option of a Load. The first of an option's values is its default.
type field struct {
	name    string
	number  *int
	minimum int // also the default
	option  *string
	values  []string
}

func (l *Load) fields() []field {
	number := func(name string, p *int, minimum int) field { return field{name: name, number: p, minimum: minimum} }
	option := func(name string, p *string, values ...string) field {
		return field{name: name, option: p, values: values}
	}
	return []field{
		number("nodes", &l.Nodes, 1), number("messages", &l.Messages, 1), number("size", &l.Size, 0),
		number("publishers", &l.Publishers, 1), option("via", &l.PublishProtocol, amqp, amqpV10, stomp, stream, mqtt),
		option("publishing", &l.PublishMode, publishConfirms, publishUnconfirmed, publishTx), number("batch", &l.Batch, 1),
		number("relay", &l.Relay, 0), number("delay", &l.Delay, 0), option("link", &l.Link, none, shovel, federation),
		number("queues", &l.Queues, 1), option("kind", &l.Kind, durable, transient, exclusive, stream),
		number("urgent", &l.UrgentEvery, 0), number("keys", &l.Keys, 0), number("ttl", &l.TTL, 0), number("limit", &l.Limit, 0),
		option("overflow", &l.Overflow, dropHead, rejectPublish, rejectPublishDLX), option("dead", &l.DeadLetterKind, none, durable, transient),
		number("consumers", &l.Consumers, 1), number("connections", &l.Connections, 1),
		option("protocol", &l.ConsumeProtocol, amqp, amqpV10, stomp, stream, mqtt), number("prefetch", &l.Prefetch, 0),
		option("subscribers", &l.Subscribers, none, persistent, transient, shared, retained), number("qos", &l.QoS, 0),
		option("start", &l.Start, startEarly, startLate), option("reading", &l.ReadMode, readFast, readSlow, readStalled, readThenReconnect, readThenDisconnect, readWithholding),
		option("acks", &l.AckMode, ackSingle, ackMultiple, ackAuto, ackReversed, ackReject, ackHolding),
		number("rate", &l.Rate, 0), option("paused", &l.Paused, none, pausedEarly, pausedAtPeak),
		option("event", &l.Event, none, eventPurge, eventDelete, eventBackup, eventRestart, eventRestartAll, eventPause, eventResize, eventFreeze, eventLimp, eventDiskAlarm, eventSlowDisk, eventPauseDisks, eventNoMajority, eventDropWaiting),
		number("channels", &l.Channels, 1), number("idle", &l.IdleQueues, 0), number("observers", &l.Observers, 0), number("mistakes", &l.Mistakes, 0),
		number("deadlimit", &l.DeadLimit, 0), number("timeout", &l.Timeout, 0),
		option("standby", &l.Standby, none, standbyEarly, standbyLate, standbyFrozen, standbyDown),
		option("fetch", &l.FetchMode, fetchConsume, fetchGet),
		number("disk", &l.Disk, 0), number("quota", &l.Quota, 0), option("beside", &l.Beside, none, besideAbsence, besideMoves),
		number("keep", &l.Keep, 0), number("rounds", &l.Rounds, 0), option("recall", &l.Recall, none, recallUndo, recallReplay),
		option("change", &l.Change, none, changeLimit, changePriority, changeSingle, changeDurable), number("redeclarers", &l.Redeclarers, 0),
		number("concurrency", &l.Concurrency, 1), option("delayed", &l.DelayedBy, delayedByExchange, delayedByQueue),
	}
}

func defaultLoad() (l Load) {
	for _, f := range l.fields() {
		if f.number != nil {
			*f.number = f.minimum
		} else {
			*f.option = f.values[0]
		}
	}
	return l
}

// String lists the fields that differ from their defaults, in the form that Parse reads.
func (l Load) String() string {
	var words []string
	for _, f := range l.fields() {
		if f.number != nil && (*f.number != f.minimum || f.number == &l.Nodes) {
			words = append(words, fmt.Sprintf("%s=%d", f.name, *f.number))
		} else if f.option != nil && *f.option != f.values[0] {
			words = append(words, f.name+"="+*f.option)
		}
	}
	return strings.Join(words, " ")
}

// Parse reads the result of String. It refuses a load that a correct broker cannot complete.
func Parse(line string) (Load, error) {
	l := defaultLoad()
	fields := l.fields()
	for word := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(word, "=")
		i := slices.IndexFunc(fields, func(f field) bool { return f.name == name })
		if i < 0 {
			return l, fmt.Errorf("a load has no field %q", name)
		}
		switch n, err := strconv.Atoi(value); {
		case fields[i].number != nil && err == nil && n >= fields[i].minimum:
			*fields[i].number = n
		case slices.Contains(fields[i].values, value):
			*fields[i].option = value
		default:
			return l, fmt.Errorf("%q is not a valid value of %s", value, name)
		}
	}
	if valid := l.nearestFeasible(); valid != l {
		return l, fmt.Errorf("the fields contradict each other; the nearest valid load is %q", valid)
	}
	return l, nil
}

func (l Load) consumerCount() int { return max(l.Consumers, l.Queues) }

// consumerConnections returns the number of connections that have consumers.
func (l Load) consumerConnections() int {
	if l.usesMQTT() {
		return l.consumerCount()
	}
	if l.Kind == exclusive {
		return min(l.Connections, l.Queues)
	}
	n := min(l.Connections, l.consumerCount())
	if l.ConsumeProtocol == stream {
		n = max(n, (l.consumerCount()+streamIDsMax-1)/streamIDsMax)
	}
	return n
}

// sinkCount returns the number of destinations at which each message must arrive. A sink is a queue, or one
// reader of a stream.
func (l Load) sinkCount() int {
	if l.Kind == stream {
		return l.consumerCount()
	}
	return l.Queues
}

// hasInMemoryQueues reports whether the load has queues that cannot be paged out. They may block publishers until they are drained.
func (l Load) hasInMemoryQueues() bool {
	return l.Kind == transient || l.Kind == exclusive || l.DeadLetterKind == transient
}

// failsNode reports whether the event makes a node fail.
func (l Load) failsNode() bool {
	return l.killsNode() || slices.Contains([]string{eventPause, eventFreeze, eventLimp, eventNoMajority, eventPauseDisks}, l.Event)
}

func (l Load) killsNode() bool {
	return l.Event == eventRestart || l.Event == eventRestartAll || l.Event == eventResize
}

// disconnects reports whether consumers close their connections with deliveries in transit.
func (l Load) disconnects() bool {
	return l.ReadMode == readThenReconnect || l.ReadMode == readThenDisconnect
}

// canRefusePublish reports whether a full queue can refuse a publisher's message.
func (l Load) canRefusePublish() bool {
	return l.Overflow == rejectPublish && l.Delay == 0 && l.Link == none && l.Relay == 0
}

// deletesQueue reports whether the event deletes a queue. The other queues must not be affected.
func (l Load) deletesQueue(queue int) bool { return l.Event == eventDelete && queue%2 == 0 }

// expectsOrder reports whether each consumer must receive a publisher's messages in order. It is false if anything can requeue them.
func (l Load) expectsOrder() bool {
	if l.Delay > 0 || l.Link != none || l.Relay > 0 || l.UrgentEvery > 0 || l.Subscribers == retained || l.Channels > 1 || l.Timeout > 0 {
		return false
	}
	if l.Recall != none { // the messages follow later ones
		return false
	}
	if l.Kind == stream {
		// A message of a lost connection can be stored after those of the next.
		return !l.failsNode() && len(l.restartedNodes()) == 0 && l.Beside != besideAbsence
	}
	return l.Nodes == 1 && l.Consumers <= l.Queues && !l.disconnects() && l.Event != eventDelete
}

// orderedSequences returns into how many sequences, each in order, the keys split a publisher's messages.
func (l Load) orderedSequences() int {
	if l.Keys == 0 || l.Keys >= l.Messages { // a message with a key of its own waits for no other
		return 1
	}
	return l.Keys
}

// firstMessage returns the number of a publisher's first message. Each publisher sends a contiguous range of
// numbers.
func (l Load) firstMessage(publisher int) int {
	return (l.Messages*publisher + l.Publishers - 1) / l.Publishers
}

func (l Load) publisherOf(number int) int { return number * l.Publishers / l.Messages }

// allowedRemovalReasons returns the removal reasons that explain why a message did not arrive.
func (l Load) allowedRemovalReasons() (reasons []string) {
	add := func(reason string, applies bool) {
		if applies {
			reasons = append(reasons, reason)
		}
	}
	add("expired", l.TTL > 0 && l.DeadLetterKind == none)
	add("max_length", l.Limit > 0 && l.Overflow == dropHead && l.DeadLetterKind == none)
	add("purged", l.Event == eventPurge && l.Recall == none || l.Event == eventDropWaiting)
	mayLoseDeliveries := l.AckMode == ackAuto && (l.failsNode() || l.disconnects())
	add("delivered_without_ack", mayLoseDeliveries && l.ConsumeProtocol != amqpV10)
	add("acknowledged", mayLoseDeliveries && l.ConsumeProtocol == amqpV10) // the node acknowledges what it writes to a settled link
	return reasons
}

// estimatedCost estimates the CPU time that the nodes need for the load. It is linear in each dimension.
func (l Load) estimatedCost() time.Duration {
	const (
		publish, store, deliver, transfer = 2000, 1000, 1500, 12_000 // nanoseconds for each message
		storeByte, deliverByte            = 3, 1.5
		queue, connection, consumer, link = 500_000, 300_000, 100_000, 10_000_000
		roundTrip                         = 100_000 // a commit, or an acknowledgement that the next delivery waits for
		idleQueue, listed                 = 60_000, 60_000
		emptyGets                         = 10 // of each consumer, until its pauses are long
	)
	nodes, size, messages := float64(l.Nodes), float64(l.Size), float64(l.Messages)
	copies, deliveries := messages*float64(l.Queues), messages*float64(l.sinkCount())
	hops := 1 + (nodes-1)/2 // between nodes
	stored := nodes * (store + size*storeByte)
	total := messages*publish*hops + copies*stored + deliveries*hops*(deliver+size*deliverByte)
	if l.Publishers >= crowdMin { // their connections leave little room for garbage
		total *= 3
	}
	if l.flood != "" {
		total += float64(30 * time.Second) // mostly for the garbage collector
	}
	if l.DelayedBy == delayedByQueue {
		total += copies * (transfer*hops + stored)
	} else if l.Delay > 0 {
		total += messages * (transfer*hops + stored)
	}
	if l.DeadLetterKind != none {
		total += copies * (transfer*hops + stored)
	}
	if l.Link != none {
		total += copies*(transfer*hops+stored) + float64(l.Queues)*link
	}
	if l.Relay > 0 { // the relay queue and its transaction queue both store each message
		total += messages*(transfer*hops+2*stored+hops*(deliver+size*deliverByte)) + messages/float64(l.Relay)*4*roundTrip*nodes
	}
	if l.usesMQTT() { // each message has its own acknowledgements, and each session is stored, resumed and ended
		total += (messages+deliveries)*float64(l.QoS*l.QoS)*2*deliver*hops + float64(max(l.consumerCount(), l.Connections)+l.Publishers)*2*queue*nodes
	}
	if l.Subscribers == retained { // a message is stored and cleared, and copied for each subscriber
		total += messages*2*(transfer*hops+stored) + deliveries*(transfer*hops+2*stored)
	}
	if l.PublishMode == publishTx {
		total += messages / float64(l.Batch) * roundTrip * nodes
	}
	if window := l.messagesPerRoundTrip(); window > 0 {
		total += deliveries / float64(window) * roundTrip * hops / min(float64(l.consumerCount()), 8)
	}
	if l.FetchMode == fetchGet {
		total += (deliveries + float64(l.consumerCount())*emptyGets) * roundTrip * hops
	}
	total += float64(l.Queues)*queue*nodes + float64(l.Connections+l.Publishers)*connection + float64(l.consumerCount())*consumer*hops
	total += float64(l.IdleQueues)*idleQueue*nodes + float64(l.Observers*(l.IdleQueues+l.Queues))*listed*hops
	total += float64(l.Mistakes) * 2 * roundTrip * hops
	return time.Duration(total)
}

// hotKeyCost is the CPU time that keys may add to estimatedCost. Each message of a key waits for a commit, which
// only the messages of other keys can share.
func (l Load) hotKeyCost() time.Duration {
	if l.Keys == 0 {
		return 0
	}
	const commit = 100 * time.Microsecond
	sharedBy := min(l.Keys*l.Queues, 8)
	if l.FetchMode == fetchGet { // a consumer that polls acknowledges one message at a time
		sharedBy = min(sharedBy, l.consumerCount()/l.Queues)
	}
	commits := max(0, l.Messages-l.Keys) * l.Queues / sharedBy
	return time.Duration(commits*l.Nodes) * commit
}

// streamReadCost is the CPU time that reading streams may add to estimatedCost. Unlike a queue's message, a stream's is
// parsed for each delivery, and copied to add its offset. Only the stream protocol delivers chunks as they are.
func (l Load) streamReadCost() time.Duration {
	if l.Kind != stream || l.ConsumeProtocol == stream {
		return 0
	}
	const conversion = 2500 * time.Nanosecond
	return time.Duration(l.Messages*l.sinkCount()) * conversion
}

// standbyCost is the CPU time that a standby may add to estimatedCost: that of the load on one more node.
func (l Load) standbyCost() time.Duration {
	if l.Standby == none {
		return 0
	}
	l.Nodes = 1
	return l.estimatedCost()
}

// messagesPerRoundTrip returns how many messages can pass through a queue for each round trip, or 0 if there is no limit.
func (l Load) messagesPerRoundTrip() int {
	if l.Overflow == rejectPublish && (l.Prefetch == 0 || l.Limit < l.Prefetch) {
		return l.Limit
	}
	if l.QoS > 0 && (l.Prefetch == 0 || l.Prefetch > mqttPrefetch) {
		return mqttPrefetch
	}
	return l.Prefetch
}
