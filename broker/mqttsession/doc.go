// Package mqttsession keeps what outlives an MQTT connection: the owner of each client id, the expiry of sessions,
// wills, and inbound QoS 2 messages. It knows neither packets nor subscriptions. Of a session's queue it knows
// only the name.
//
// Each vhost has 16 compacted queues, called partitions. The partition of a client id holds its record, whose
// content is the will, and its unreleased QoS 2 messages. No node coordinates: each change of a record is a
// compare-and-swap, and the record alone says what remains to be done. Manager.settle does it, and has four
// callers, any of which may die at any step or run beside another:
//
//   - the node of a connection that ends (Client.Close)
//   - the node of the next connection (Manager.Connect)
//   - the node of an operator (Manager.Delete)
//   - the leader of the partition, for records that are due or whose node has died (janitor)
//
// A connected client has one Client in its node's Manager, and no goroutine or timer.
//
// Manager.mu guards the tables of clients and workers. Client.mu guards one client, and janitor.mu the
// janitor's progress. None is held while another is taken, or while a call waits. The semaphore Client.writing
// orders a client's edits and QoS 2 writes, and is taken before Client.mu.
//
// Invariants:
//   - At most one connection owns a client id. A later owner has a higher epoch.
//   - A former owner changes nothing: its writes name a version of the record that has been replaced, and the
//     record does not change owners during an edit of the session's queue.
//   - The end of a session is committed before any part of it is removed, and its record is removed last. A
//     session is therefore resumed whole or not at all, and leaves nothing behind.
//   - A will or a QoS 2 message is handed over by the write that removes it, so it is published once.
//   - A connection gets a client id only after the previous connection's will has arrived, or was cancelled.
//   - A QoS 2 message that was stored is published, at the latest when its session ends.
package mqttsession
