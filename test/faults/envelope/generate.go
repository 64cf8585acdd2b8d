package envelope

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	costMax = 5 * time.Second // the highest estimated CPU time of a generated load

	linksMax             = 100
	streamIDsMax         = 256       // publishers or subscriptions on one connection of the stream protocol
	streamSizeMax        = 1_000_000 // below stream.frame_max
	stompSizeMax         = 4_000_000 // below stomp.max_frame_size
	transactionBytes     = 16 << 20  // well below the limit of 64 MiB, which includes the overhead
	overheadBytes        = 256       // per-message overhead
	prefetchMax          = 1<<15 - 1 // fits the credit of the stream protocol
	retriedQueueLimitMin = 100       // see fitQueues
	limitedSecondsMax    = 4         // how long a queue may need for its messages at its rate
	hotKeyMessagesMax    = 1000      // each message of a key waits for a commit

	millionKeysEvery, millionKeysFirst = 50, 12 // see addKeys
)

// dimension is a numeric field of a Load that the generator can make large.
type dimension struct {
	name                         string
	field                        func(*Load) *int
	smallMax, largeMin, largeMax int // a small value is at most smallMax; a large one is from largeMin to largeMax
	weight                       int
}

var dimensions = []dimension{
	{"size", func(l *Load) *int { return &l.Size }, 2000, 4 << 10, 16 << 20, 5},
	{"messages", func(l *Load) *int { return &l.Messages }, 300, 1000, 1_000_000, 4},
	{"queues", func(l *Load) *int { return &l.Queues }, 3, 30, 2000, 4},
	{"consumers", func(l *Load) *int { return &l.Consumers }, 3, 30, 2000, 2},
	{"connections", func(l *Load) *int { return &l.Connections }, 8, 50, 2000, 1},
	{"publishers", func(l *Load) *int { return &l.Publishers }, 2, 10, 200, 1},
}

type generator struct{ *rand.Rand }

// logUniform returns a random number from lo to hi, on a logarithmic scale. It favors the two bounds, because
// that is where the broker's limits are reached.
func (g generator) logUniform(lo, hi int) int {
	share := min(max(g.Float64()*1.2-0.1, 0), 1)
	return int(math.Round(float64(lo) * math.Pow(float64(hi)/float64(lo), share)))
}

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// pick returns one of the values. Repeat a value to make it more likely.
func (g generator) pick(values ...string) string { return values[g.IntN(len(values))] }

// Generate returns the load for a seed. The same seed always yields the same load.
func Generate(seed uint64) Load {
	g := generator{rand.New(rand.NewPCG(seed, 0x656e76656c6f7065))}
	if seed%overloadEvery == overloadFirst {
		return g.overload(seed / overloadEvery).nearestFeasible()
	}
	if seed%pausedDisksEvery == pausedDisksFirst {
		return g.pausedDisks().nearestFeasible()
	}
	if seed%bulkImportEvery == bulkImportFirst {
		return g.bulkImport().nearestFeasible()
	}
	l := g.randomOptions()
	// The relay has its own random numbers, so that it does not change the loads without it.
	if g := (generator{rand.New(rand.NewPCG(seed, 0x72656c6179))}); g.oneIn(6) {
		l.Relay = g.logUniform(1, prefetchMax)
	}
	// The same goes for AMQP 1.0.
	if g := (generator{rand.New(rand.NewPCG(seed, 0x616d71703130))}); g.oneIn(3) {
		l.PublishProtocol, l.ConsumeProtocol = g.pick(amqpV10, amqpV10, l.PublishProtocol), g.pick(amqpV10, amqpV10, amqpV10, l.ConsumeProtocol)
	}
	l = addMQTT(l, seed)
	for _, d := range dimensions {
		*d.field(&l) = g.logUniform(1, d.smallMax)
	}
	l.Messages = max(l.Messages, g.logUniform(1, 300)) // favors loads with more than one message
	if g.oneIn(10) {
		l.Size = 0
	}
	large := g.pickLargeDimensions()
	if g.oneIn(4) {
		// Use an unlimited prefetch in place of a second large dimension. The single large dimension is then
		// drawn from the upper half of its range. It is often the message count, because the cost limit keeps
		// that count lower whenever another dimension is large too.
		d := large[0]
		if g.oneIn(2) {
			d = dimensions[slices.IndexFunc(dimensions, func(d dimension) bool { return d.name == "messages" })]
		}
		d.largeMin = int(math.Sqrt(float64(d.largeMin) * float64(d.largeMax)))
		large, l.Prefetch = []dimension{d}, 0
	}
	for _, d := range large {
		*d.field(&l) = g.logUniform(d.largeMin, d.largeMax)
	}
	for l.nearestFeasible().estimatedCost() > costMax {
		// Reduce the cost. Shrink the large dimensions down to largeMin, leaving the first of them for last.
		// After that, shrink the message count and finally the message size.
		large = slices.DeleteFunc(large, func(d dimension) bool { return *d.field(&l) <= d.largeMin })
		n := &l.Messages
		switch {
		case len(large) > 1:
			n = large[1+g.IntN(len(large)-1)].field(&l)
		case len(large) == 1:
			n = large[0].field(&l)
		case l.Messages == 1:
			n = &l.Size
		}
		*n = *n * 3 / 4
	}
	if g.oneIn(6) {
		l.Rate = max(1, l.Messages/g.logUniform(1, limitedSecondsMax))
	}
	if g.oneIn(6) {
		l.Paused = g.pick(pausedEarly, pausedAtPeak)
	}
	l = g.addKeys(l, seed).nearestFeasible()
	if g.oneIn(5) { // drawn late, so that it changes nothing else in a load
		l.Standby = g.pick(standbyEarly, standbyDown, standbyLate, standbyFrozen)
	}
	if seed%millionKeysEvery == millionKeysFirst {
		return l
	}
	if g.oneIn(3) {
		l = withPolling(l)
	}
	return addJobs(addChange(addKeeping(l, seed), seed), seed)
}

// withPolling lets the consumers use basic.get, for as many messages as the cost limit allows. It returns l if they
// cannot.
func withPolling(l Load) Load {
	polling := l
	polling.FetchMode = fetchGet
	for ; polling.Messages > 0; polling.Messages = polling.Messages * 3 / 4 {
		polling = polling.nearestFeasible()
		if polling.estimatedCost() <= costMax {
			return polling
		}
	}
	return l
}

// addKeys sometimes orders the queues by a few hot keys, or by a key for each message. One seed in
// millionKeysEvery has a million distinct keys, which the cost limit allows only if all else is small.
func (g generator) addKeys(l Load, seed uint64) Load {
	switch {
	case seed%millionKeysEvery == millionKeysFirst:
		l = defaultLoad()
		l.Messages, l.Keys, l.Start, l.AckMode = 1_000_000, 1_000_000, g.pick(startEarly, startLate), g.pick(ackMultiple, ackAuto, ackHolding)
		l.ReadMode, l.Event = g.pick(readFast, readStalled), g.pick(none, eventRestart)
	case l.UrgentEvery > 0 || l.Kind == stream || !g.oneIn(4):
	case g.oneIn(3):
		l.Keys = l.Messages
	default:
		l.Keys = g.logUniform(1, 100)
		l.Messages = min(l.Messages, l.Keys*hotKeyMessagesMax)
	}
	return l
}

func (g generator) pickLargeDimensions() (large []dimension) {
	var weighted []dimension
	for _, d := range dimensions {
		weighted = append(weighted, slices.Repeat([]dimension{d}, d.weight)...)
	}
	for range 2 + g.IntN(2) {
		d := weighted[g.IntN(len(weighted))]
		large = append(large, d)
		weighted = slices.DeleteFunc(weighted, func(other dimension) bool { return other.name == d.name })
	}
	return large
}

// randomOptions returns a load with random values for all fields other than the dimensions.
func (g generator) randomOptions() Load {
	l := defaultLoad()
	if g.oneIn(3) {
		l.Nodes = 3
	}
	l.Kind = g.pick(durable, durable, durable, durable, transient, exclusive, stream, stream)
	l.PublishProtocol, l.ConsumeProtocol = g.pick(amqp, amqp, amqp, stomp), g.pick(amqp, amqp, amqp, stomp)
	if l.Kind == stream {
		l.PublishProtocol, l.ConsumeProtocol = g.pick(l.PublishProtocol, stream), g.pick(l.ConsumeProtocol, stream)
	}
	l.PublishMode, l.Batch = g.pick(publishConfirms, publishConfirms, publishUnconfirmed, publishTx), g.logUniform(10, 100_000)
	l.Start = g.pick(startEarly, startEarly, startLate)
	l.ReadMode = g.pick(readFast, readFast, readFast, readSlow, readStalled, readStalled, readThenReconnect, readThenDisconnect)
	l.AckMode = g.pick(ackSingle, ackMultiple, ackAuto, ackAuto, ackReversed, ackReject, ackHolding, ackHolding)
	if !g.oneIn(3) {
		l.Prefetch = g.logUniform(1, prefetchMax)
	}
	if g.oneIn(4) {
		l.UrgentEvery = g.logUniform(2, 100)
	}
	if g.oneIn(6) {
		l.TTL = g.logUniform(1, 2000)
	}
	if g.oneIn(5) {
		l.Limit, l.Overflow = g.logUniform(1, 10_000), g.pick(dropHead, rejectPublish, rejectPublishDLX)
	}
	if g.oneIn(8) {
		l.Delay = g.logUniform(100, 3000)
	}
	if g.oneIn(6) {
		l.Link = g.pick(shovel, shovel, federation)
	}
	l.DeadLetterKind = g.pick(none, durable, durable, transient)
	l.Event = g.pick(none, none, none, eventPurge, eventPurge, eventDelete, eventBackup, eventRestart, eventRestartAll)
	if l.Nodes == 3 && g.oneIn(12) {
		l.Event = eventPause
	}
	if l.Nodes == 3 && l.Event == eventRestartAll && g.oneIn(2) {
		l.Nodes, l.Event = 5, eventResize
	}
	return l
}

// nearestFeasible returns the load that is closest to l among those that the protocols can express and a correct
// broker can complete.
func (l Load) nearestFeasible() Load {
	l.fitMQTT()
	l.fitRunaway()
	l.fitQueues()
	l.fitPublishers()
	l.fitConsumers()
	l.fitDeliveryControls()
	l.fitOverload()
	// A queue in memory is lost with its node, and only its owner can purge or delete an exclusive queue.
	if l.failsNode() && l.hasInMemoryQueues() || l.Kind == exclusive && l.Event != eventBackup || l.Kind == stream && l.Event == eventPurge {
		l.Event = none
	}
	// Links and stream publishers address a queue directly, and would fail or declare it again.
	if l.Event == eventDelete && (l.Link != none || l.PublishProtocol == stream) {
		l.Event = none
	}
	if l.Nodes == 1 && (l.Event == eventRestartAll || l.Event == eventPause) || l.Nodes < 5 && l.Event == eventResize {
		l.Event = eventRestart
	}
	l.fitKeeping()
	l.fitChange()
	l.fitJobs()
	return l
}

func (l *Load) fitQueues() {
	if l.Kind == stream {
		l.UrgentEvery, l.Keys, l.TTL, l.Limit, l.Queues = 0, 0, 0, 0, min(l.Queues, streamIDsMax)
		if l.AckMode == ackAuto || l.AckMode == ackReject {
			l.AckMode = ackSingle
		}
	} else {
		l.PublishProtocol, l.ConsumeProtocol = replaceIfEqual(l.PublishProtocol, stream, amqp), replaceIfEqual(l.ConsumeProtocol, stream, amqp)
	}
	if l.Keys > 0 {
		l.UrgentEvery = 0
	}
	if l.PublishProtocol == stream {
		l.Link, l.Delay = none, 0
	}
	if l.PublishProtocol == stream || l.Link != none {
		l.Relay = 0
	}
	if l.Kind == exclusive {
		l.Link = replaceIfEqual(l.Link, shovel, federation)
	}
	if l.Link != none {
		l.Queues = min(l.Queues, linksMax)
	}
	if l.Link == federation {
		l.Delay = 0
	}
	if l.Limit == 0 {
		l.Overflow = dropHead
	}
	if l.DeadLetterKind == none || l.Link != none || l.Relay > 0 {
		l.Overflow = replaceIfEqual(l.Overflow, rejectPublishDLX, rejectPublish)
	}
	if l.Overflow == rejectPublish && !l.canRefusePublish() {
		// Links, relays and delayed exchanges retry a refused message after a pause, and each retry may move only
		// Limit messages. A low limit would make the load too slow.
		l.Limit = max(l.Limit, retriedQueueLimitMin, l.Messages/4)
	}
	if l.TTL == 0 && l.AckMode != ackReject && (l.Limit == 0 || l.Overflow == rejectPublish) {
		l.DeadLetterKind = none
	}
}

func (l *Load) fitPublishers() {
	if l.canRefusePublish() { // only a confirm can report the refusal of one message
		l.PublishProtocol, l.PublishMode = eitherAMQP(l.PublishProtocol), publishConfirms
	}
	if l.Overflow == rejectPublishDLX { // every message must arrive, although a confirm would be a nack
		l.PublishProtocol, l.PublishMode = eitherAMQP(l.PublishProtocol), publishUnconfirmed
	}
	switch l.PublishProtocol {
	case stream:
		l.Size, l.PublishMode = min(l.Size, streamSizeMax), publishConfirms
	case stomp:
		l.Size = min(l.Size, stompSizeMax)
	}
	l.Publishers = min(l.Publishers, l.Messages)
	l.Batch = max(1, min(l.Batch, l.Messages, transactionBytes/(l.Size+overheadBytes)))
	l.Relay = min(l.Relay, prefetchMax, max(1, transactionBytes/(l.Size+overheadBytes)))
	if l.PublishMode != publishTx {
		l.Batch = 1
	}
}

func (l *Load) fitConsumers() {
	if l.Kind == exclusive {
		l.ConsumeProtocol = amqp
		if l.disconnects() {
			l.ReadMode = readSlow
		}
	}
	if l.ConsumeProtocol == stream {
		l.AckMode, l.Size = ackSingle, min(l.Size, streamSizeMax)
	}
	if l.AckMode == ackHolding && l.Keys > 0 && (l.Keys < l.Messages || l.consumerCount() > 1) {
		l.AckMode = ackSingle // held messages would block their keys, or fill the look-ahead
	}
	if l.ConsumeProtocol != amqp || l.Kind == stream {
		l.FetchMode = fetchConsume
	}
	switch {
	case l.AckMode == ackAuto || l.FetchMode == fetchGet:
		l.Prefetch = 0
	case l.Kind == stream && l.Prefetch == 0:
		l.Prefetch = prefetchMax
	case l.AckMode == ackHolding && l.Prefetch == 1:
		l.Prefetch = 2
	}
}

func (l *Load) fitDeliveryControls() {
	if l.Kind == stream || l.Overflow == rejectPublish { // refused messages are retried until consumers make room
		l.Rate, l.Paused = 0, none
	}
	if l.Kind == exclusive { // the HTTP API cannot pause it
		l.Paused = none
	}
}

// eitherAMQP keeps AMQP 1.0, and replaces any other protocol with AMQP 0-9-1.
func eitherAMQP(protocol string) string {
	if protocol == amqpV10 {
		return amqpV10
	}
	return amqp
}

func replaceIfEqual(value, old, replacement string) string {
	if value == old {
		return replacement
	}
	return value
}
