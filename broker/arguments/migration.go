package arguments

import (
	"crypto/sha256"
	"encoding/hex"

	"warren/fsm/meta"
)

// MigrationRecord returns the name of the parameter that package migration keeps for a queue with a link.
func MigrationRecord(queue string) string {
	sum := sha256.Sum256([]byte(queue))
	return "queue-" + hex.EncodeToString(sum[:12])
}

// IsMigrating reports whether a queue has a migration link. Such a queue does not expire, because its
// consumers may be on the other broker.
func IsMigrating(v *meta.View, q *meta.Queue) bool {
	return v.Parameter(q.VHost, "migration", MigrationRecord(q.Name)) != nil
}
