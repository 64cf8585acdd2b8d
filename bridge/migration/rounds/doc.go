// Package rounds moves the messages of one queue between RabbitMQ and this cluster, in either direction,
// without losing or duplicating them when a connection is lost or a node of this cluster fails.
//
// RabbitMQ neither identifies nor deduplicates messages. A link therefore records each round (a batch of
// messages) in a ledger: a small queue at RabbitMQ, which changes in the same step as the migrated queue. The
// link consumes its ledger exclusively, on the channel that also moves the messages. A successor can read the
// ledger only after RabbitMQ has processed the last frame of that channel.
//
// docs/internals/adr/0050-migration-in-rounds.md gives the reasons and the limits.
package rounds
