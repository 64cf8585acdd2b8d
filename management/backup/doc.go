// Package backup defines the backup file format, and writes and reads it. A Snapshot writes a backup from a
// captured cluster, a Reader verifies one, and a Piece carries part of one to the node that restores it.
// Capturing and enqueuing messages are left to the node.
package backup
