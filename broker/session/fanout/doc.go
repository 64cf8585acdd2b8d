// Package fanout delivers messages to the transient MQTT sessions of a node. Their subscriptions are only in memory,
// so they cost no metadata.
//
// A node has one table of filters, and one hidden queue with meta.RoleFanout, for each exchange to which its clients
// subscribe. It sends its filters to its peers, whose routers add the queue to the route of a matching message. A
// message therefore crosses to a node once, through the outbox, which supplies order and retries. One goroutine
// per table takes the messages from the queue, and shares each among the buffers of its subscribers.
//
// Hub.mu guards the tables, the subscriptions and the progress of peers. Subscriber.mu guards a buffer, and
// Copies.mu the filters that the router reads. Both may be taken under Hub.mu, and no lock is taken under them.
// Callbacks and the shard are called without any of these locks.
//
// Invariants:
//   - When Subscribe returns, each live node has the filter, or knows that its copy is stale. A node with a stale
//     copy sends all messages.
//   - A subscription receives no message that its queue had before the subscription began.
//   - The fan-out never waits for one subscriber. It pauses only while the buffers of the whole node are full.
//   - A subscriber that misses a message with QoS 1 or 2 is ended, and receives no later one.
package fanout
