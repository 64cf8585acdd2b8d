package arguments

// Queue arguments. The corresponding policy keys omit the "x-" prefix.
const (
	DeadLetterExchange   = "x-dead-letter-exchange"
	DeadLetterRoutingKey = "x-dead-letter-routing-key"
	ConsumerTimeoutArg   = "x-consumer-timeout" // also an argument of basic.consume; milliseconds
	RetryType            = "x-delayed-retry-type"
	RetryMin             = "x-delayed-retry-min" // milliseconds, like RetryMax
	RetryMax             = "x-delayed-retry-max"
	RetryMultiplier      = "x-delayed-retry-multiplier"
	RetryJitter          = "x-delayed-retry-jitter" // per cent
)

// Exchange types that have an internal queue (meta.Role), which clients cannot address. Its messages are
// replicated like any others, and its leader decides when they are removed.
const (
	DelayedExchange = "x-delayed-message"
	HistoryExchange = "x-recent-history"
	// DedupExchange keeps its queue empty; the queue's ID identifies the cache of seen keys. The same string
	// is also a queue argument.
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

// HistoryDefault is the default of HistoryLength.
const HistoryDefault = 20
