// Package links tests links between two clusters of real nodes. It measures the delivery gap when the node
// that runs a shovel fails, and checks that each message arrives exactly once.
package links
