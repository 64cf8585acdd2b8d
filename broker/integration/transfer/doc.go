// Package transfer tests how whole brokers move messages and queues: dead letters, atomic transactions, moves,
// relocations and backups.
package transfer
