package backup

import (
	"fmt"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// unavailableShownMax limits the names in an error, so that it fits into a response.
const unavailableShownMax = 25

// UnavailableError returns the error for a complete backup that would lack these queues.
func UnavailableError(queues []*meta.Queue) error {
	var text strings.Builder
	text.WriteString("No backup was written, because these are unavailable until a majority of their replicas is running:\n")
	for _, q := range queueRecords(queues[:min(len(queues), unavailableShownMax)]) {
		fmt.Fprintf(&text, "  %s\n", q.Printable())
	}
	if more := len(queues) - unavailableShownMax; more > 0 {
		fmt.Fprintf(&text, "  and %d more\n", more)
	}
	text.WriteString("Start the stopped nodes. To back up everything else, add --partial (partial=true in the HTTP API).")
	return mq.Errorf(mq.InternalError, "%s", text.String())
}

// queueRecords returns the records of those queues whose messages are backed up. A queue without an ID stands
// for its group.
func queueRecords(queues []*meta.Queue) (records []Queue) {
	for _, q := range queues {
		if q.ID == 0 {
			records = append(records, Queue{ID: uint64(q.Group), Kind: KindGroup})
		} else if record := queueRecord(q); record != nil {
			records = append(records, *record)
		}
	}
	return records
}
