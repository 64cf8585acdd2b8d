// Package scenarios holds hand-written tests on simulated clusters. They share one package, because each test
// binary links a whole node. The prefix of a file names its subject:
//
//   - mqtt: subscriptions and deliveries, packet by packet
//   - stream: single active consumers, publishers and super streams
//   - once: each message arrives once between two clusters (ADR 0049)
//   - roundtrip: the round trips between nodes that a client's operations wait for
//   - linktest: the network faults of package linktest
package scenarios
