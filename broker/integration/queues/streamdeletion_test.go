package queues

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// Messages that arrive after a deletion recreate the stream at offset 0. A reader on a node that has not
// learned of the deletion must not receive them in place of the original messages at those offsets.
func TestLateMessagesDoNotReuseDeletedStreamOffsets(t *testing.T) {
	t.Run("leader knows of the deletion", func(t *testing.T) { checkLateMessages(t, false) })
	t.Run("a new leader has old metadata", func(t *testing.T) { checkLateMessages(t, true) })
}

func checkLateMessages(t *testing.T, staleLeader bool) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.TurnTrashOff() // a stream in the trash keeps its messages and their offsets
		h.AppendMessages(0, 3, 0)
		finishedCursor, slowCursor := h.OpenCursor(2, fromFirst), h.OpenCursor(2, fromFirst)
		wantOffsets(t, finishedCursor, 0, 3)
		publisher, st := h.OpenStream(2)
		acks := brokertest.NewConfirms()
		if err := st.Append(t.Context(), "", brokertest.NumberedEntries(100, 10, 0), acks, 1); err != nil {
			t.Fatal(err)
		}
		defer h.Lag(mq.MetadataGroup, h.Nodes[2])()
		if _, err := h.Nodes[0].Connect(t).Change(t.Context(), mq.QueueDelete{Name: "s"}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if staleLeader {
			h.SetLeader(mq.FirstStreamGroup, h.Nodes[2])
			synctest.Wait()
		}
		h.SetCommitDelay(mq.FirstStreamGroup, 10*time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for name, c := range map[string]mq.StreamCursor{"finished": finishedCursor, "slow": slowCursor} {
			go func() {
				if next, err := c.Next(ctx); err == nil {
					for offset, e := range next.Entries() {
						t.Errorf("the %s reader got %q at offset %d", name, e.Data(), offset)
						break
					}
				}
			}()
		}
		publisher.Flush()
		<-ctx.Done()
		synctest.Wait()
		if got := acks.Outcome(1); got != mq.Confirmed {
			t.Errorf("the late publish has the outcome %v, want Confirmed", got)
		}
	})
}
