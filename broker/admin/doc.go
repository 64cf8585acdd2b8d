// Package admin groups the operations that operators perform on stored messages. It has no code of its own.
//
// Its subpackages are independent of each other:
//   - backup captures each group at one log index, and reads the captures from one node.
//   - deadletter counts the dead letters in queues by origin and reason, using only browse queries.
//   - move runs orders to move, copy or delete messages, on the node that received them.
//   - relocate moves a whole queue to another group, on the leader of the source group.
//
// Their state is in memory only: captures, indexes, orders and active relocations. Each subpackage guards
// its own state, and they share no lock. Durable changes go through a group's log or the metadata, so after
// a crash an operation is simply repeated.
//
// Only move checks permissions, before each step, because an order outlasts its request. The callers of the
// other subpackages check permissions themselves.
package admin
