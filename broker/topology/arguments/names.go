package arguments

// Arguments that queues, or policies without "x-", have.
const (
	DeadLetterExchange   = "x-dead-letter-exchange"
	DeadLetterRoutingKey = "x-dead-letter-routing-key"
	ConsumerTimeoutArg   = "x-consumer-timeout" // also of basic.consume; milliseconds
	RetryType            = "x-delayed-retry-type"
	RetryMin             = "x-delayed-retry-min" // milliseconds, as is the next
	RetryMax             = "x-delayed-retry-max"
)

// Exchange types that have an internal queue (meta.Role), which no client can
// name. What is in it is replicated like any other message, and its leader decides
// when it goes.
const (
	DelayedExchange = "x-delayed-message"
	HistoryExchange = "x-recent-history"
	// DedupExchange has nothing in its queue, whose id names what the exchange has
	// seen. It is also an argument of queues.
	DedupExchange = "x-message-deduplication"
)

// Arguments of these exchanges.
const (
	DelayedType   = "x-delayed-type"
	HistoryLength = "x-recent-history-length"
	CacheSize     = "x-cache-size"
	CacheTTL      = "x-cache-ttl" // milliseconds; also a header
	CachePersists = "x-cache-persistence"
)

// HistoryDefault is how many messages an exchange keeps that has no HistoryLength.
const HistoryDefault = 20
