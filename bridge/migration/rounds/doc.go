// Package rounds moves the messages of one queue between RabbitMQ and this cluster, in either direction,
// without losing or duplicating them when a connection is lost or a node of this cluster fails.
//
// RabbitMQ neither identifies nor deduplicates messages, so a link keeps its own records there. The terms
// are:
//
//   - A round is a batch of messages that the link publishes to the destination and then acknowledges at the
//     source.
//   - A ledger is a small queue at RabbitMQ in which one link records its current round. It changes in the
//     same transaction or publish as the migrated queue.
//   - A manifest is the message in the ledger that lists the round's messages, with one entry for each.
//   - A receipt is a copy of a message that the link has published to RabbitMQ. The same publish routes it to
//     the ledger, so the receipts show how much of an interrupted round RabbitMQ has received.
//   - A session is a link's work in one direction, on one connection to RabbitMQ.
//   - A message is in doubt if it may arrive twice. The link counts such messages.
//
// A session consumes the ledger exclusively, on the channel that also moves the messages. The next session
// can therefore read the ledger only after RabbitMQ has processed the last frame of that channel.
//
// docs/internals/adr/0050-migration-in-rounds.md gives the reasons and the limits.
package rounds
