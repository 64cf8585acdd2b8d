package queue

// Persistent flags a message with delivery mode 2.
const Persistent uint8 = 1

// TrustedDeathHeaders flags a message whose x-death headers were written by the broker. Headers of that name
// from a client are delivered, but their death counts are ignored, as in RabbitMQ 4.
const TrustedDeathHeaders uint8 = 2

// ExplicitPriority flags a message whose properties include a priority, which may be 0. Only the leader's
// in-memory state uses it. In entries from versions that did not set it, any nonzero priority counts as
// explicit.
const ExplicitPriority uint8 = 4

// Refusable flags a message that one of its queues may refuse. The home node sets it, so that the leader can
// skip the lookup for all other messages.
const Refusable uint8 = 8

// Scheduled flags a message whose headers a leader must read before it publishes a scheduled one. It is only a hint, because
// stored messages of level 29 have this bit for another reason.
const Scheduled uint8 = 16

// WaitsInLine flags a handover whose source waits in line if a queue refuses it. Only the leader's decision depends
// on it.
const WaitsInLine uint8 = 32

// FromFormerPrimary flags a message that was passed on after a standby's promotion, and predates it. The former
// primary may have delivered it from this queue, or from any to which it is passed on later.
const FromFormerPrimary uint8 = 64

// StreamCommand flags a message whose body is a command of package stream. It applies only to stream groups,
// and is never set on a stored message of a stream.
const StreamCommand uint8 = 128

// Undone flags a message that an undo has brought back. It is delivered before the others of its priority or its key.
// Only the leader's in-memory state uses it. It shares the last free bit, because no message of a stream has it.
const Undone uint8 = 128

// HasPriority reports whether a stored message has an explicit priority.
func HasPriority(flags, priority uint8) bool { return flags&ExplicitPriority != 0 || priority != 0 }

// ExpiresAtOnce is the expiry of a message with a TTL of 0. The message expires unless a consumer can take it
// immediately (RabbitMQ, "Time-To-Live").
const ExpiresAtOnce int64 = -1
