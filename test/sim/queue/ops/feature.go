package ops

// feature is a part of the broker that a generated test program may use. Each program enables a random subset
// (swarm testing), so that any two features are often combined without a third one hiding the result.
type feature int

const (
	exchanges feature = iota
	hashAndRandomExchanges
	delayedExchanges
	historyExchanges
	alternateExchanges
	exchangeBindings
	ccAndBCCKeys
	deduplication
	deadLetters
	expiry
	lengthLimits
	overflowModes
	deliveryLimits
	delayedRetry
	consumerTimeouts
	priorities
	singleActive
	quorumType
	// miscQueueArguments covers queue-leader-locator, and the arguments that have no feature of their own.
	miscQueueArguments
	inMemoryQueues
	selfDeletingQueues
	policies
	largeMessages
	publishBursts
	transactions
	consumers
	autoAck
	prefetch
	rejects
	requeues
	gets
	directReplies
	clientFailures
	purges
	queueDeletion
	topologyChanges
	vhostDeletion
	accessControl
	queueMoves
	messageMoves
	backups
	operatorCommands
	featureCount
)

// probability returns how likely a program is to use the feature. Features that permit the loss of many
// messages are rare, and features that others depend on are frequent.
func (f feature) probability() float64 {
	switch f {
	case consumers:
		return 0.8
	case deadLetters, exchanges, prefetch, rejects, requeues:
		return 0.55
	case policies, deliveryLimits, largeMessages, autoAck, gets, clientFailures, queueMoves, publishBursts, backups, selfDeletingQueues:
		return 0.4
	case delayedExchanges, overflowModes:
		return 0.35
	case historyExchanges, consumerTimeouts:
		return 0.08
	case miscQueueArguments, vhostDeletion, directReplies, inMemoryQueues, purges, accessControl, operatorCommands,
		delayedRetry, quorumType, transactions, topologyChanges:
		return 0.15
	}
	return 0.25
}

// isPortable reports whether RabbitMQ and its bundled plugins have the feature.
func (f feature) isPortable() bool {
	return f != delayedExchanges && f != deduplication && f != queueMoves && f != messageMoves && f != backups
}

// isLossy reports whether the feature may discard a confirmed message that no client has received.
func (f feature) isLossy() bool {
	switch f {
	case expiry, lengthLimits, overflowModes, deliveryLimits, deduplication, inMemoryQueues, selfDeletingQueues, policies,
		autoAck, purges, queueDeletion, topologyChanges, vhostDeletion, messageMoves, operatorCommands:
		return true
	}
	return false
}
