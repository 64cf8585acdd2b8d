// Package fork records what a standby had when it was promoted, and decides whether a message of its former primary
// was part of that. The record is in the metadata, so it outlives the queues that it describes, and later standbys
// copy it.
package fork
