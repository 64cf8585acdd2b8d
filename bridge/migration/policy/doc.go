// Package policy predicts which messages a broker's policies would discard.
//
// Only the matching policy with the highest priority applies to a queue. A policy without any limit can
// therefore hide a dead-letter exchange, and an edit of one policy can expose a queue to another. No rule
// about a single policy covers such cases, so a migration compares each queue's resulting settings instead:
// before and after a change, or on both brokers.
//
// The package does no I/O.
package policy
