package brokertest

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/route/address"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// WantHeaders checks a delivery's headers against alternating keys and values.
func WantHeaders(t *testing.T, step string, d mq.Delivery, pairs ...any) {
	t.Helper()
	headers := format.Headers(d.Content)
	for _, f := range Args(pairs...) {
		if got, _ := headers.Get(f.Key); got != f.Value {
			t.Errorf("%s: %s = %v, want %v", step, f.Key, got, f.Value)
		}
	}
}

// WantInOrder waits for deliveries, and checks their bodies.
func (in *Inbox) WantInOrder(t *testing.T, want ...string) {
	t.Helper()
	testwait.For(t, "the deliveries", func() bool { return len(in.All()) >= len(want) })
	var got []string
	for _, d := range in.All() {
		got = append(got, string(d.Content.Body()))
	}
	if !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}

// WantDelivered checks the BodyNames of the deliveries once all goroutines are blocked.
func WantDelivered(t *testing.T, in *Inbox, want ...string) {
	t.Helper()
	synctest.Wait()
	if got := BodyNames(in.All()); !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// lastDeath returns the newest x-death entry of a delivery.
func lastDeath(t *testing.T, d mq.Delivery) mq.Table {
	t.Helper()
	p, err := format.Decode(d.Content)
	if err != nil {
		t.Fatal(err)
	}
	v, _ := p.Headers.Get("x-death")
	all, _ := v.([]any)
	if len(all) == 0 {
		t.Fatalf("no x-death in %v", p.Headers)
	}
	return all[0].(mq.Table)
}

// WantDeath checks the latest entry of the x-death header.
func WantDeath(t *testing.T, d mq.Delivery, queue string, reason address.Reason, count int64) {
	t.Helper()
	got := lastDeath(t, d)
	n, _ := got.Int("count")
	gotQueue, _ := got.String("queue")
	gotReason, _ := got.String("reason")
	if n != count || gotQueue != queue || gotReason != string(reason) {
		t.Fatalf("x-death = %v; want count %d, queue %s, reason %s", got, count, queue, reason)
	}
}

// AwaitEmpty waits until a queue has no messages, including those that wait to be dead-lettered.
func (h *Cluster) AwaitEmpty(t *testing.T, queue string) {
	t.Helper()
	n := h.Nodes[len(h.Nodes)-1]
	testwait.For(t, queue+" to be empty", func() bool {
		st, err := n.Stat(t.Context(), n.View().Queue("/", queue))
		return err == nil && st.Ready == 0 && st.Unacked == 0
	})
}

// DeliveryCountHeaders returns x-delivery-count and x-acquired-count, or -1 for a missing header.
func DeliveryCountHeaders(t *testing.T, d mq.Delivery) (failed, acquired int64) {
	t.Helper()
	p, err := format.Decode(d.Content)
	if err != nil {
		t.Fatal(err)
	}
	failed, acquired = -1, -1
	if v, ok := p.Headers.Get("x-delivery-count"); ok {
		failed = v.(int64)
	}
	if v, ok := p.Headers.Get("x-acquired-count"); ok {
		acquired = v.(int64)
	}
	return failed, acquired
}

// WantDeliveryCounts checks the headers x-delivery-count and x-acquired-count.
func WantDeliveryCounts(t *testing.T, d mq.Delivery, failed, acquired int64) {
	t.Helper()
	if f, a := DeliveryCountHeaders(t, d); f != failed || a != acquired {
		t.Fatalf("%q: x-delivery-count = %d, x-acquired-count = %d; want %d and %d", d.Content.Body(), f, a, failed, acquired)
	}
}

// AwaitQEmpty waits until "q" has no messages, including those that wait to be dead-lettered.
func (h *Cluster) AwaitQEmpty(t *testing.T) {
	t.Helper()
	testwait.For(t, "the queue to be empty", func() bool {
		st, err := h.Nodes[1].Stat(t.Context(), h.Nodes[1].View().Queue("/", "q"))
		return err == nil && st.Ready+st.Unacked == 0
	})
}

// WantCode checks that err is an mq.Error that has the code and contains the text.
func WantCode(t *testing.T, err error, code mq.Code, text string) {
	t.Helper()
	var e *mq.Error
	if !errors.As(err, &e) || e.Code != code || !strings.Contains(e.Text, text) {
		t.Errorf("got %v, want %d %s", err, code, text)
	}
}

// WantSameElements compares two lists in any order.
func WantSameElements(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("got %d messages, %d of them distinct; want %d distinct messages", len(got), len(slices.Compact(slices.Sorted(slices.Values(got)))), len(want))
	}
}

// WantEmptyAndEqual checks that the replicas of each group agree, and have no message left.
func (h *Cluster) WantEmptyAndEqual(t *testing.T) {
	t.Helper()
	for _, g := range h.Nodes[0].View().Groups() {
		st := h.Nodes[0].State(t, g.ID)
		for _, id := range st.Queues() {
			if n := st.Queue(id).Count(); n > 0 {
				t.Errorf("queue %d of group %d has %d messages left", id, g.ID, n)
			}
		}
		for _, n := range h.Nodes[1:] {
			if n.State(t, g.ID).Digest() != st.Digest() {
				t.Errorf("%s has a different state of group %d", n.ID, g.ID)
			}
		}
	}
}

// BodyNames returns the first word of each body.
func BodyNames(ds []mq.Delivery) (out []string) {
	for _, d := range ds {
		name, rest, _ := strings.Cut(string(d.Content.Body()), " ")
		if strings.Trim(rest, "x") != "" {
			name += " (damaged)"
		}
		out = append(out, name)
	}
	return out
}

// WantBodyNames waits for deliveries, checks their BodyNames and returns them.
func WantBodyNames(t *testing.T, in *Inbox, want ...string) []mq.Delivery {
	t.Helper()
	testwait.For(t, strings.Join(want, ", "), func() bool { return len(in.All()) >= len(want) })
	got := in.All()
	if !slices.Equal(BodyNames(got), want) {
		t.Fatalf("got %v, want %v", BodyNames(got), want)
	}
	return got
}

// WantNoLoans waits until every lent body has been fetched or released.
func (h *Cluster) WantNoLoans(t *testing.T) {
	t.Helper()
	for _, n := range h.Nodes {
		testwait.For(t, "the end of all loans of "+string(n.ID), func() bool { return n.LoanCount() == 0 })
	}
}

// LoanCount returns the number of messages that the node has lent.
func (n *Node) LoanCount() int {
	return n.Parts().Peers.Lent.Count()
}

// WantErrorText checks that err is an mq.Error with exactly this text.
func WantErrorText(t *testing.T, err error, want string) {
	t.Helper()
	var e *mq.Error
	if !errors.As(err, &e) || e.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
}

// BodyNumbers returns the number at the start of each body.
func BodyNumbers(t *testing.T, ds []mq.Delivery) (out []int) {
	t.Helper()
	for i := range ds {
		first, _, _ := strings.Cut(string(ds[i].Content.Body()), " ")
		n, err := strconv.Atoi(first)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, n)
	}
	return out
}

// WantRange checks that got has the numbers from first to last, in order.
func WantRange(t *testing.T, what string, got []int, first, last int) {
	t.Helper()
	if len(got) != last-first+1 {
		t.Fatalf("%s: %d messages, want %d", what, len(got), last-first+1)
	}
	for i, n := range got {
		if n != first+i {
			t.Fatalf("%s: message %d at position %d, want %d", what, n, i, first+i)
		}
	}
}

// ExpectDeliveries checks the total number of deliveries after every pending one has had time to arrive.
func (i *Inbox) ExpectDeliveries(t *testing.T, want int) {
	t.Helper()
	AdvanceTime(2 * time.Second)
	if n := len(i.All()); n != want {
		t.Fatalf("%d deliveries, want %d", n, want)
	}
}

// JoinBodies concatenates the bodies of deliveries.
func JoinBodies(ds []mq.Delivery) string {
	var b bytes.Buffer
	for _, d := range ds {
		b.Write(d.Content.Body())
	}
	return b.String()
}

// checkLoad verifies at the end of a test that each leader's totals match its queues. The totals are updated
// incrementally, so every test exercises them.
func (h *Cluster) checkLoad(t *testing.T) {
	t.Helper()
	for _, n := range h.Nodes {
		if n.IsCrashed() {
			continue
		}
		for _, s := range n.Parts().Shards() {
			testwait.For(t, "the totals to match the queues", func() bool {
				v := n.View()
				queues, depth, _ := s.Load(v)
				if _, leads := s.Leading(); !leads {
					return true
				}
				wantQueues, want, vhostSum := uint64(0), shard.Depth{}, shard.Depth{}
				for q := range v.QueuesOf(s.Group()) {
					if q.Role == meta.ClientQueue {
						st := s.Stat(q.ID)
						wantQueues++
						want.Add(shard.Depth{Ready: st.Ready, Unacked: st.Unacked})
					}
				}
				s.VHostDepths(func(_ string, delta shard.Depth) { vhostSum.Add(delta) })
				return queues == wantQueues && depth == want && vhostSum == want
			})
		}
	}
}

// WantNoReadyMessage checks that a get from "q" finds nothing.
func (s *Client) WantNoReadyMessage(t *testing.T) {
	t.Helper()
	if d, ok, err := s.Get(t.Context(), "q", true); ok || err != nil {
		t.Fatalf("Get = %q, %v, want no message", d.Content.Body(), err)
	}
}

// WantBodies checks the concatenated bodies once all goroutines are blocked.
func WantBodies(t *testing.T, in *Inbox, want string) {
	t.Helper()
	synctest.Wait()
	if got := JoinBodies(in.All()); got != want {
		t.Fatalf("got the messages %q, want %q", got, want)
	}
}

// WantReady checks the number of ready messages in a queue.
func (s *Client) WantReady(t *testing.T, queue string, want uint32) {
	t.Helper()
	if got := s.ReadyCount(t, queue); got != want {
		t.Errorf("%s has %d messages, want %d", queue, got, want)
	}
}
