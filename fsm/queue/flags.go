package queue

// Persistent is the bit of an enqueue's flags that says delivery mode 2.
const Persistent uint8 = 1

// BroughtByBroker is the bit of a stored message's flags that says that its
// x-death headers were written here. A client may send headers of that name,
// too; they are shown, but no death is counted on them (RabbitMQ 4 likewise).
const BroughtByBroker uint8 = 2

// StatesPriority is the bit of a stored message's flags that says that its
// properties have a priority, which may be 0. No replica acts on it but a
// leader, in memory: entries without it, of a version that did not set it,
// are read as they were, as stating a priority if that is not 0.
const StatesPriority uint8 = 4

// Refusable is the bit of a message's flags that says that one of its queues
// may refuse it. Its home node sets it, so that a leader has nothing to look up
// for all other messages.
const Refusable uint8 = 8

// FromLink is the bit of a message's flags that says that a link has published it to a single queue,
// and keeps it if it is refused. Only a leader acts on it, before it proposes the message.
const FromLink uint8 = 16

// StreamCommand is the bit of a message's flags that says that its body is a command of package stream.
// It has a meaning only in a stream group, and no stored message has it.
const StreamCommand uint8 = 128

// HasPriority reports whether a stored message states a priority.
func HasPriority(flags, priority uint8) bool { return flags&StatesPriority != 0 || priority != 0 }

// ExpiresAtOnce is the expiry of a message with a time to live of 0: the
// first consumer that can take it gets it, and if there is none at that
// moment, it expires (RabbitMQ, "Time-To-Live").
const ExpiresAtOnce int64 = -1
