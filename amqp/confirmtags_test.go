package amqp

import (
	"math/rand/v2"
	"testing"

	"warren/amqp/wire"
	"warren/mq"
)

// For any order of outcomes and any timing of the writer, each tag is confirmed exactly once, with the right
// outcome.
func TestEveryTagIsConfirmedOnce(t *testing.T) {
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		h := newHarness(t)
		c := newConfirmTracker(h.conn.out, h.slot.ch)
		const tags = 3000
		want, received := [tags + 1]mq.Outcome{}, [tags + 1]mq.Outcome{}
		var pendingTags []uint64
		var buf []byte
		for next := 1; next <= tags || len(pendingTags) > 0; {
			if next <= tags && rnd.IntN(2) == 0 {
				pendingTags = append(pendingTags, c.nextTag())
				next++
			} else if len(pendingTags) > 0 {
				i := rnd.IntN(min(len(pendingTags), 1+rnd.IntN(20)))
				tag := pendingTags[i]
				pendingTags = append(pendingTags[:i], pendingTags[i+1:]...)
				want[tag] = mq.Confirmed
				if rnd.IntN(5) == 0 {
					want[tag] = mq.Rejected
				}
				c.recordOutcome(tag, want[tag])
			}
			if rnd.IntN(10) == 0 {
				buf, _ = c.appendInOrder(buf[:0])
				if rnd.IntN(3) == 0 {
					buf = c.appendOutOfOrder(buf)
				}
				applyConfirms(t, buf, received[:])
			}
		}
		buf, _ = c.appendInOrder(buf[:0])
		applyConfirms(t, buf, received[:])
		for tag := 1; tag <= tags; tag++ {
			if received[tag] != want[tag] {
				t.Fatalf("seed %d: tag %d: outcome = %d, want %d", seed, tag, received[tag], want[tag])
			}
		}
		if got := h.server.Stats().Confirmed + h.server.Stats().Rejected; got != tags {
			t.Fatalf("seed %d: confirmed and rejected publishes = %d, want one for each tag", seed, got)
		}
	}
}

// A channel may close while the management API is listing it.
func TestPendingCountIsZeroAfterClose(t *testing.T) {
	h := newHarness(t)
	c := newConfirmTracker(h.conn.out, h.slot.ch)
	c.nextTag()
	c.nextTag()
	c.recordOutcome(1, mq.Confirmed)
	c.appendInOrder(nil)
	if got := c.pendingCount(); got != 1 {
		t.Errorf("%d unconfirmed, want 1", got)
	}
	c.close()
	if got := c.pendingCount(); got != 0 {
		t.Errorf("%d unconfirmed after close, want 0", got)
	}
}

// applyConfirms records the frames' outcomes in received, as a client does: multiple covers all outstanding
// tags up to the given one.
func applyConfirms(t *testing.T, frames []byte, received []mq.Outcome) {
	for len(frames) > 0 {
		size := 7 + int(frames[5])<<8 + int(frames[6]) + 1
		m, err := wire.ParseMethod(frames[7 : size-1])
		if err != nil {
			t.Fatal(err)
		}
		frames = frames[size:]
		tag, multiple, o := uint64(0), false, mq.Confirmed
		switch m := m.(type) {
		case *wire.BasicAck:
			tag, multiple = m.DeliveryTag, m.Multiple
		case *wire.BasicNack:
			tag, multiple, o = m.DeliveryTag, m.Multiple, mq.Rejected
		}
		if received[tag] != mq.Pending {
			t.Fatalf("tag %d is confirmed twice", tag)
		}
		received[tag] = o
		oldest := uint64(1)
		for received[oldest] != mq.Pending && oldest < tag {
			oldest++
		}
		for k := oldest; multiple && k < tag; k++ { // amqp091-go applies the outcome to all of these
			if received[k] != mq.Pending && received[k] != o {
				t.Fatalf("confirm of tag %d with multiple covers tag %d, which was confirmed with another outcome", tag, k)
			}
		}
		for k := tag - 1; multiple && k > 0; k-- {
			if received[k] == mq.Pending {
				received[k] = o
			}
		}
	}
}
