package queuearg

import (
	"math"

	"warren/internal/typed"
	"warren/mq/fieldtable"
)

// DurationMsMax is the longest time to live in RabbitMQ: ten years.
const DurationMsMax = 315_360_000_000

// The policy keys that select the upstreams of a federated exchange or queue.
const (
	Upstream        = "federation-upstream"
	UpstreamSet     = "federation-upstream-set"
	UpstreamPattern = "federation-upstream-pattern"
)

// GroupHeader is the argument that gives a queue's messages their keys, and GroupConcurrency limits each key.
const (
	GroupHeader      = "x-group-header"
	GroupConcurrency = "x-group-concurrency"
)

// DeliveryTimeHeader is the argument that names a header with a message's due time.
const DeliveryTimeHeader = "x-delivery-time-header"

// TimeoutOutcome is the argument that can make a consumer timeout count as a failed delivery.
const TimeoutOutcome = "x-consumer-timeout-outcome"

// The arguments that streams support.
const (
	MaxBytes     = "x-max-length-bytes"
	MaxAge       = "x-max-age"
	SegmentBytes = "x-stream-max-segment-size-bytes"
	FilterBytes  = "x-stream-filter-size-bytes"
)

// InitialOffset is the offset of a stream's first message. Only 0 is supported.
const InitialOffset = "x-stream-initial-offset"

// Deduplication is the argument that makes a queue drop duplicates.
const Deduplication = "x-message-deduplication"

// DeliveryRate is the argument that limits the deliveries per second of a queue.
const DeliveryRate = "x-max-delivery-rate"

// KeepAcknowledged is the argument that keeps a queue's consumed messages for a replay.
const KeepAcknowledged = "x-keep-acknowledged"

// AtomicTransactions is the argument that makes the transactions of a queue's consumers atomic.
const AtomicTransactions = "x-atomic-transactions"

const (
	unbounded = math.MaxInt64
	noEffect  = "Accepted for compatibility; no effect"
)

// table has a row for each argument and policy key. A redeclaration reports the first difference
// in this order. Run `make docs` after a change.
var table = []Row{
	{Name: "alternate-exchange", Type: Text, Policy: RegularPolicy, Noun: "alternate exchange name", Streams: StreamIgnores,
		Description: "Exchange that receives the messages that an exchange cannot route"},
	{Name: "x-expires", Type: Integer, Unit: typed.Milliseconds, Range: Range{1, DurationMsMax}, Compared: true,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "queue expiry",
		Description: "Milliseconds until an unused queue is deleted", Samples: []any{300, 1000, 3000, 60_000}},
	{Name: "x-message-ttl", Type: Integer, Unit: typed.Milliseconds, Range: Range{0, DurationMsMax}, Compared: true,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "message TTL",
		Description: "Milliseconds until a message expires", Samples: []any{0, 20, 200, 1000, 3000}},
	{Name: "x-dead-letter-exchange", Type: Text, Compared: true, Policy: RegularPolicy, Noun: "dead letter exchange name",
		Description: "Exchange that receives a queue's dead letters"},
	{Name: "x-dead-letter-routing-key", Type: Text, Range: Range{0, fieldtable.ShortStringMax}, Compared: true,
		Requires: "x-dead-letter-exchange", Invalid: "routing_key_but_no_dlx_defined", Policy: RegularPolicy, Noun: "dead letter routing key",
		Description: "Routing key of dead letters (default: their original key)"},
	{Name: "x-dead-letter-strategy", Type: Text, Values: []string{"at-most-once", "at-least-once"}, Invalid: "invalid_dlx_strategy", Compared: true,
		Policy: RegularPolicy, Noun: "dead letter strategy. Must be one of: at-most-once, at-least-once",
		Description: "at-most-once or at-least-once", Samples: []any{"at-least-once", "at-least-once", "at-most-once"}},
	{Name: "x-max-length", Type: Integer, Range: Range{0, unbounded}, Compared: true,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "maximum length",
		Description: "Maximum number of ready messages", Samples: []any{0, 1, 2, 5, 20}},
	{Name: MaxBytes, Type: Integer, Unit: typed.Bytes, Range: Range{0, unbounded}, Compared: true, Streams: StreamSupports,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "maximum length in bytes",
		Description: "Maximum total size of the ready messages, or of a stream", Samples: []any{100, 1000, 10_000}},
	{Name: "x-max-in-memory-length", Type: Integer, Range: Range{0, unbounded}, Compared: true,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "maximum memory in bytes", Support: Ignored, Description: noEffect, Samples: []any{1}},
	{Name: "x-max-in-memory-bytes", Type: Integer, Unit: typed.Bytes, Range: Range{0, unbounded}, Compared: true,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "maximum memory in bytes", Support: Ignored, Description: noEffect, Samples: []any{1000}},
	{Name: "x-max-priority", Type: Integer, Range: Range{0, math.MaxUint8}, Invalid: "{max_value_exceeded,%v}", Compared: true,
		Description: "Highest message priority", Samples: []any{1, 3, 255}},
	{Name: "x-overflow", Type: Text, Values: []string{"drop-head", "reject-publish", "reject-publish-dlx"}, Invalid: "invalid_overflow", Compared: true,
		Policy: OperatorPolicy, Noun: "overflow value. Must be one of: drop-head, reject-publish, reject-publish-dlx",
		Description: "Behavior of a full queue: drop-head, reject-publish or reject-publish-dlx",
		Samples:     []any{"reject-publish", "reject-publish", "reject-publish-dlx"}},
	{Name: "x-queue-mode", Values: []string{"default", "lazy"}, Compared: true,
		Policy: RegularPolicy, Noun: "queue-mode value", Support: Ignored, Description: noEffect, Samples: []any{"lazy"}},
	{Name: "x-queue-version", Type: Integer, Range: Range{1, 2}, Invalid: `"unsupported queue version '%v'"`,
		Policy: RegularPolicy, Noun: "queue version", Support: Ignored, Description: noEffect, Samples: []any{2}},
	{Name: "x-single-active-consumer", Type: Boolean, Compared: true,
		Description: "Deliver to one consumer at a time", Samples: []any{true}},
	{Name: "x-queue-type", Type: Text, Values: []string{"classic", "quorum", "stream"}, Invalid: `"unsupported queue type '%v'"`, Compared: true,
		Fixed:   "it selects how messages are stored, and which policies and defaults apply",
		Streams: StreamSupports, Description: "classic, quorum or stream; all are replicated", Samples: []any{"quorum", "quorum", "classic"}},
	{Name: "x-delivery-limit", Type: Integer, Range: Range{math.MinInt64, unbounded}, Compared: true,
		Policy: OperatorPolicy, Merge: LowestLimitWins, Noun: "delivery limit",
		Description: "Number of redeliveries before a message is dead-lettered or dropped", Samples: []any{0, 0, 1, 2, 10, -1}},
	{Name: "x-quorum-initial-group-size", Type: Integer, Range: Range{1, unbounded}, Compared: true,
		Support: Ignored, Description: noEffect, Samples: []any{3}},
	{Name: "x-quorum-target-group-size", Type: Integer, Range: Range{1, unbounded}, Exact: true, Streams: StreamIgnores,
		Support: Ignored, Description: noEffect, Samples: []any{3}},
	{Name: "target-group-size", Type: Integer, Range: Range{1, unbounded}, Policy: OperatorPolicy, Noun: "quorum queue target cluster size", Support: Ignored},
	{Name: "x-queue-leader-locator", Type: Text, Values: []string{"client-local", "balanced", "random", "least-leaders"},
		Invalid: "invalid_queue_locator_arg", Compared: true, Policy: RegularPolicy, Noun: "queue leader locator value", Streams: StreamSupports,
		Description: "Node that leads a new queue: client-local (default) or balanced", Samples: []any{"client-local", "balanced"}},
	{Name: "x-consumer-timeout", Type: Integer, Unit: typed.Milliseconds, Range: Range{0, unbounded}, Compared: true,
		Policy: OperatorPolicy, PolicyRange: Range{0, DurationMsMax}, Merge: LowestWins, Noun: "consumer timeout", Streams: StreamIgnoresKey,
		Description: "Milliseconds within which a consumer must acknowledge a delivery", Samples: []any{100, 1000}},
	{Name: TimeoutOutcome, Type: Text, Values: []string{"returned", "failed"}, Invalid: "invalid_consumer_timeout_outcome", Own: true, Compared: true,
		Policy: RegularPolicy, Noun: "consumer timeout outcome. Must be one of: returned, failed",
		Description: "What a consumer timeout is: returned (default), or failed, which counts towards the delivery limit", Samples: []any{"returned"}},
	{Name: "x-delayed-retry-type", Type: Text, Values: []string{"all", "failed", "returned", "disabled"}, Invalid: "invalid_delayed_retry_type", Compared: true,
		Policy: OperatorPolicy, Merge: PolicyWins, Noun: "delayed retry type. Must be one of: all, failed, returned, disabled",
		Description: "Which requeued messages to delay: all, failed (basic.reject, client disconnects), returned (basic.nack, consumer timeouts) or disabled",
		Samples:     []any{"all", "failed", "returned", "disabled"}},
	{Name: "x-delayed-retry-min", Type: Integer, Unit: typed.Milliseconds, Range: Range{0, unbounded}, Compared: true,
		Policy: OperatorPolicy, PolicyRange: Range{1, unbounded}, Merge: HigherPolicyWins, Noun: "delayed retry minimum delay. Must be a positive integer",
		Description: "Shortest delay before a redelivery, in milliseconds", Samples: []any{10, 300}},
	{Name: "x-delayed-retry-max", Type: Integer, Unit: typed.Milliseconds, Range: Range{0, unbounded}, Compared: true,
		Policy: OperatorPolicy, PolicyRange: Range{1, unbounded}, Merge: LowestWins, Noun: "delayed retry maximum delay. Must be a positive integer",
		Description: "Longest delay before a redelivery, in milliseconds", Samples: []any{300, 1000}},
	{Name: "x-delayed-retry-multiplier", Type: Integer, Range: Range{1, 1000}, Own: true, Compared: true,
		Policy: RegularPolicy, Noun: "delayed retry multiplier. Must be an integer from 1 to 1000",
		Description: "Factor by which the delay grows with each redelivery", Samples: []any{1, 2}},
	{Name: "x-delayed-retry-jitter", Type: Integer, Range: Range{0, 100}, Own: true, Compared: true,
		Policy: RegularPolicy, Noun: "delayed retry jitter. Must be an integer from 0 to 100, in per cent",
		Description: "Per cent by which each delay is shortened or lengthened at random", Samples: []any{0}},
	{Name: Deduplication, Type: Boolean, Compared: true,
		Fixed:       "a message is checked and recorded only when it arrives",
		Description: "Drop a message whose x-deduplication-header is already in the queue", Samples: []any{true}},
	{Name: DeliveryRate, Type: Integer, Range: Range{1, 1_000_000_000}, Compared: true, Own: true,
		Policy: OperatorPolicy, Merge: LowestWins, Noun: "delivery rate. Must be an integer from 1 to 1000000000, in messages per second",
		Description: "Maximum deliveries per second, over all consumers", Samples: []any{3, 10, 25}},
	{Name: GroupHeader, Type: Text, Range: Range{0, fieldtable.ShortStringMax}, Compared: true,
		Fixed:       "consumers hold the keys of their messages",
		Description: "Header with a message's key. Keys take turns, and the messages of each start in order"},
	{Name: GroupConcurrency, Type: Integer, Range: Range{0, 1_000_000_000}, Own: true, Compared: true,
		Policy: RegularPolicy, Noun: "group concurrency. Must be an integer from 0 to 1000000000",
		Description: "Number of a key's messages that may be out at once (default: 1; 0: no limit)", Samples: []any{1}},
	{Name: DeliveryTimeHeader, Type: Text, Range: Range{1, fieldtable.ShortStringMax}, Compared: true, Own: true, Policy: RegularPolicy, Noun: "header name",
		Description: "Header that has the time before which a message is not delivered, beside x-opt-delivery-time", Samples: []any{"due"}},
	{Name: AtomicTransactions, Type: Boolean, Compared: true,
		Fixed:       "a consumer's open transaction relies on it",
		Description: "Make a transaction that acknowledges or rejects the queue's messages take effect entirely or not at all"},

	{Name: KeepAcknowledged, Type: Age, AllowsZero: true, Invalid: "invalid_keep_acknowledged", Compared: true, Own: true,
		Policy: OperatorPolicy, Merge: PolicyWins, Noun: "time to keep acknowledged messages. Must be a duration, such as 2h",
		Description: "How long a durable queue keeps its acknowledged messages for a replay, such as 2h (units: Y, M, D, h, m, s)"},
	{Name: Upstream, Type: Text, Policy: RegularPolicy, Noun: "federation upstream name", Streams: StreamIgnores,
		Description: "Upstream that an exchange or queue is federated with"},
	{Name: UpstreamSet, Type: Text, Policy: RegularPolicy, Noun: "federation upstream set name", Streams: StreamIgnores,
		Description: "Set of upstreams to federate with; the set all has every upstream of the vhost"},
	{Name: UpstreamPattern, Type: Text, Policy: RegularPolicy, Noun: "federation upstream pattern", Streams: StreamIgnores,
		Description: "Regular expression that selects upstreams by name"},

	{Name: "x-member-placement-tag", Type: Text, Support: Refused, Streams: StreamIgnores},
	{Name: "x-consumer-disconnected-timeout", Type: Integer, Range: Range{0, unbounded}, Exact: true, Support: Refused},

	{Name: MaxAge, Type: Age, Invalid: "invalid_max_age", Compared: true, Support: StreamsOnly, Streams: StreamSupports,
		Policy: RegularPolicy, Merge: PolicyWins, Noun: "max age. Must be a number and one of the units Y, M, D, h, m, s, such as 7D",
		Description: "Maximum age of the messages of a stream, such as 7D (units: Y, M, D, h, m, s)"},
	{Name: SegmentBytes, Type: Integer, Unit: typed.Bytes, Range: Range{0, 3_000_000_000}, Compared: true, Support: StreamsOnly, Streams: StreamSupports,
		Policy: RegularPolicy, Merge: PolicyWins, Noun: "segment size",
		Description: "Size of the segment files of a stream (default: 500000000)"},
	{Name: FilterBytes, Type: Integer, Unit: typed.Bytes, Range: Range{16, math.MaxUint8}, Compared: true, Support: StreamsOnly, Streams: StreamSupports,
		Policy: RegularPolicy, Merge: PolicyWins, Noun: "filter size. Valid range is 16-255",
		Description: "Size of the Bloom filters of a stream (default: 16)"},
	{Name: InitialOffset, Type: Integer, Range: Range{0, unbounded}, Compared: true, Support: StreamsOnly, Streams: StreamSupports,
		Fixed:       "the stream has begun",
		Description: "Offset of the first message of a stream; only 0 is supported"},
	{Name: "x-initial-cluster-size", Type: Integer, Range: Range{1, unbounded}, Compared: true, Support: StreamsOnly, Streams: StreamIgnores,
		Policy: RegularPolicy, Merge: PolicyWins, PolicyRange: Range{0, unbounded}, Noun: "cluster size",
		Description: "Accepted for streams; no effect"},

	// RabbitMQ 3 mirrors queues by these keys. Durable queues are replicated without them.
	{Name: "ha-mode", Policy: RegularPolicy, Support: Ignored},
	{Name: "ha-params", Policy: RegularPolicy, Support: Ignored},
	{Name: "ha-sync-mode", Policy: RegularPolicy, Support: Ignored},
	{Name: "ha-sync-batch-size", Policy: RegularPolicy, Support: Ignored},
	{Name: "ha-promote-on-shutdown", Policy: RegularPolicy, Support: Ignored},
	{Name: "ha-promote-on-failure", Policy: RegularPolicy, Support: Ignored},
}
