// Package links tests links between two clusters of real nodes. It measures for how long messages
// stop when the node that runs a shovel fails, and checks that each message arrives once.
package links
