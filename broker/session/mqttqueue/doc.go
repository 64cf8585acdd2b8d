// Package mqttqueue stores MQTT subscriptions as queues and bindings.
//
// A persistent session has one durable queue, which its first subscription creates. Each subscription is a binding
// to it. A shared subscription has a durable queue of its own, and its members are
//   - its consumers, and
//   - the sessions whose queue has a binding with the whole filter, "$share/GROUP/FILTER". No message is routed by
//     such a binding.
//
// A membership therefore ends with the connection or with the session's queue, and a crash leaves none behind. A
// shared queue without members is deleted by the last member that leaves, by the next client that joins, or by
// Sweep. Each of them requests a deletion "if unused", and the queue's leader checks both kinds of member.
//
// The package has no state: all of it is in the metadata.
package mqttqueue
