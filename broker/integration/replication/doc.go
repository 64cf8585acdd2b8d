// Package replication tests that whole brokers agree: metadata, leases, incarnations, deletions and feature levels.
package replication
