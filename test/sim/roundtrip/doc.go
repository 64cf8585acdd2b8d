// Package roundtrip counts the round trips between nodes that a client's operations wait for. Its
// tests use a simulated cluster, in which computing takes no time.
package roundtrip
