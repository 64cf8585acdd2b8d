package scenarios

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	streamwire "warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
)

const windowLinks, windowMessages, windowFrames = 40, 300, 50

func numberedData(i int) []byte { return v10test.Data(fmt.Append(nil, i)) }

// fillWindow returns an AMQP 1.0 session whose links have far more messages of a stream due than its window takes.
func (f *streamFixture) fillWindow() *v10test.Session {
	c := f.connect(1)
	must(c.Call(&streamwire.Create{Stream: "s"}))
	must(c.Call(&streamwire.DeclarePublisher{Stream: "s"}))
	s := v10test.Connect(f.t, must(f.dialPort(1, 5672)), v10test.Login{}).Begin(f.t, 0, windowFrames)
	for range windowLinks {
		s.Grant(s.AttachReceiver("/queues/s"), windowMessages)
	}
	var publish streamwire.Publish
	for i := range windowMessages {
		publish.Entries = append(publish.Entries, mq.StreamEntry{Entry: chunk.AppendEntry(nil, numberedData(i))})
	}
	check(f.t, c.Send(&publish))
	must(c.Next())
	<-time.After(10 * time.Second) // the waiting consumers also lose their buffers
	return s
}

// receiveAll opens the window until each link from first on has had all messages, in order.
func (f *streamFixture) receiveAll(s *v10test.Session, first uint32) {
	var counts [windowLinks]int
	for frames, missing := 0, (windowLinks-first)*windowMessages; missing > 0; frames++ {
		if frames%windowFrames == 0 {
			s.Flow(wire.Flow{})
		}
		frame := s.Next()
		transfer, ok := frame.Body.(*wire.Transfer)
		if !ok || transfer.Handle < first {
			continue
		}
		if !bytes.HasSuffix(frame.Payload, numberedData(counts[transfer.Handle])) {
			f.t.Fatalf("link %d got %q as message %d", transfer.Handle, frame.Payload, counts[transfer.Handle])
		}
		counts[transfer.Handle]++
		missing--
	}
}

func (f *streamFixture) readDeliveryBytes() (used float64) {
	_, metrics := f.request(1, "GET", "/metrics", "")
	_, value, _ := bytes.Cut(metrics, []byte(`warren_budget_used_bytes{holder="deliveries"}`))
	must(fmt.Sscan(string(value), &used))
	return used
}

func TestUnfinishedTurnsDoNotAdmitTheNextBurst(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		const links, first, burst = 200, 10, 120
		c := f.connect(1)
		must(c.Call(&streamwire.Create{Stream: "s"}))
		must(c.Call(&streamwire.DeclarePublisher{Stream: "s"}))
		s := v10test.Connect(f.t, must(f.dialPort(1, 5672)), v10test.Login{}).Begin(f.t, 0, windowFrames)
		for range links {
			s.Grant(s.AttachReceiver("/queues/s"), first+burst)
		}
		publish := func(count int) {
			entry := mq.StreamEntry{Entry: chunk.AppendEntry(nil, numberedData(0))}
			check(f.t, c.Send(&streamwire.Publish{Entries: slices.Repeat([]mq.StreamEntry{entry}, count)}))
			must(c.Next())
			<-time.After(10 * time.Second)
		}
		publish(first)
		for frames := range links * first { // most links get a turn, and use little of it
			if frames%windowFrames == 0 {
				s.Flow(wire.Flow{})
			}
			s.Next()
		}
		publish(burst)
		used := f.readDeliveryBytes()
		if used > 3<<19 { // the rest of the turns would take about 3 MiB
			f.t.Errorf("%.0f bytes wait for the window", used)
		}
	})
}

func TestStreamConsumersDoNotReadFarAheadOfTheirWindow(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		s := f.fillWindow()
		used := f.readDeliveryBytes()
		if used > 512<<10 { // all deliveries would take over 2 MiB
			f.t.Errorf("%.0f bytes wait for the window", used)
		}
		f.receiveAll(s, 0)
	})
}

func TestDetachedStreamConsumersLeaveTheirTurns(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		s := f.fillWindow()
		for handle := range uint32(windowLinks - 5) {
			s.Send(&wire.Detach{Handle: handle, Closed: true}, nil)
		}
		f.receiveAll(s, windowLinks-5)
	})
}

func TestStreamConsumersWithoutCreditPassTheirTurns(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		s := f.fillWindow()
		for handle := range uint32(windowLinks - 5) {
			s.Grant(handle, 0)
		}
		f.receiveAll(s, windowLinks-5)
	})
}
