// Package harness runs real Warren nodes for tests. It builds the binary, starts processes on loopback ports,
// and kills, stops, pauses and restarts them. It uses only a node's flags and HTTP API.
//
// A Cluster belongs to one test, and its nodes are killed when that test ends. A node that exits unexpectedly
// fails the test.
package harness
