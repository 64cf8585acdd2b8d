package queues

import (
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// A publisher continues after the publishing ID that it queried. If a restore raised that ID afterwards, the
// publisher's new messages would be dropped as duplicates.
func TestRestoreDoesNotRaiseAQueriedPublishingID(t *testing.T) {
	var effects stream.Effects
	sourceState := stream.New()
	if err := sourceState.Command(stream.LogEntry{Term: 1, Index: 1}, 1, stream.Publish(nil, "p", brokertest.NumberedEntries(1, 3, 0)), &effects); err != nil {
		t.Fatal(err)
	}
	w := effects.Writes[0]
	parts := []stream.Part{{Chunk: chunk.Append(nil, w.Header, w.Records)}, {Step: 1, Names: sourceState.Stream(1).Names()[0]}}
	for name, partsBeforeQuery := range map[string]int{"before": 0, "during": 1, "after": 2} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
				restore := func(parts []stream.Part) bool {
					_, complete, err := h.Nodes[1].RestoreStream(t.Context(), h.Nodes[1].View().Queue("/", "s"), 1, parts)
					if err != nil {
						t.Fatal(err)
					}
					return complete
				}
				restore(parts[:partsBeforeQuery])
				var id uint64
				var st mq.Stream
				for node := range h.Nodes { // the query can be repeated
					var err error
					_, st = h.OpenStream(node)
					if id, _, err = st.Sequence(t.Context(), "p"); err != nil {
						t.Fatal(err)
					}
				}
				if complete := restore(parts); complete != (partsBeforeQuery == len(parts)) {
					t.Errorf("the restore reported complete = %v", complete)
				}
				h.AppendMessages(id+1, 1, 0)
				if stats, err := st.Stats(t.Context()); err != nil || stats.Next != 4 {
					t.Errorf("the stream has %d messages (%v), want the 3 restored ones and the confirmed one", stats.Next, err)
				}
			})
		})
	}
}
