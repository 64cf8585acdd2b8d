package queues

import (
	"context"
	"fmt"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// A large import is committed in steps, and can fail after any of them. If a step ended between two policies,
// a limit would apply without the policy that exempts a stream from it.
func TestPartialImportDoesNotTrimStream(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		policy := func(name string, priority, maxBytes int64) meta.Op {
			return meta.PolicySet{Policy: meta.Policy{
				VHost: "/", Name: name, Pattern: "^s$", ApplyTo: meta.ApplyToStreams, Priority: priority, Definition: mq.Table{{Key: "max-length-bytes", Value: maxBytes}},
			}}
		}
		args := mq.Table{{Key: "x-queue-type", Value: "stream"}, {Key: "x-stream-max-segment-size-bytes", Value: int64(1000)}}
		s := h.Nodes[0].Connect(t)
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "s"}); err != nil {
			t.Fatal(err)
		}
		s.MustDeclare(t, mq.QueueDeclare{Name: "s", Durable: true, Args: args})
		for id := range uint64(3) {
			h.AppendMessages(id, 1, 2000)
		}
		var ops []meta.Op
		for i := range 499 { // two changes each, so two more fit in the step
			ops = append(ops, meta.UserPut{Name: fmt.Sprint("user", i)})
		}
		ops = append(ops, policy("all", 0, 1), policy("most", 1, 1), policy("exempt", 2, 1<<30))
		log := h.Groups[mq.MetadataGroup]
		setShouldFail := func(f func() bool) { log.Mu.Lock(); defer log.Mu.Unlock(); log.ShouldFail = f }
		setShouldFail(func() bool { return h.Nodes[0].View().User("user0") != nil })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := h.Nodes[0].Operator().AdministerAll(ctx, ops); err == nil || h.Nodes[0].View().User("user0") == nil {
			t.Fatal("the import was not interrupted after its first step:", err)
		}
		setShouldFail(nil)
		<-time.After(time.Minute)
		wantOffsets(t, h.OpenCursor(0, fromFirst), 0, 3)
	})
}
