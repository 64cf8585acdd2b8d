//go:build unix

package scale

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
	"warren/test/harness"
)

const (
	// A publisher sends frameMessages messages per frame, and has at most framesInFlight unconfirmed frames.
	frameMessages, framesInFlight = 200, 50
	chunkCredit                   = 10
	streamTimeout                 = time.Minute
)

// streamBroker is a set of nodes of any broker that speaks the stream protocol.
type streamBroker struct {
	t         *testing.T
	addresses []string
	pids      []int
}

type streamConn struct {
	*wire.Client
	net.Conn
}

// connect sends a request to a node on a new connection. It retries while the stream is not yet available.
func (b *streamBroker) connect(node int, request wire.Request) streamConn {
	user, password, _ := strings.Cut(cmp.Or(os.Getenv("BROKER_LOGIN"), "guest:guest"), ":")
	for deadline := time.Now().Add(streamTimeout); ; <-time.After(50 * time.Millisecond) {
		conn, err := net.Dial("tcp", b.addresses[node%len(b.addresses)])
		if err != nil {
			b.t.Fatal(err)
		}
		_ = conn.SetDeadline(deadline)
		c, err := wire.Connect(conn, user, password, "/")
		if err == nil {
			_, err = c.Call(request)
		}
		if err == nil {
			_ = conn.SetDeadline(time.Time{})
			return streamConn{c, conn}
		}
		conn.Close()
		if wire.CodeOf(err) != wire.StreamNotAvailable || time.Now().After(deadline) {
			b.t.Fatalf("%s: %v", request.Key(), err)
		}
	}
}

// createStream creates a stream that node leads. It retains retainBytes, or everything if that is 0.
func (b *streamBroker) createStream(node int, retainBytes int) (name string, remove func()) {
	name = fmt.Sprintf("bench-%d", time.Now().UnixNano())
	args := wire.Properties{{Key: "queue-leader-locator", Value: "client-local"}}
	if retainBytes > 0 {
		args = append(args, wire.Property{Key: "max-length-bytes", Value: fmt.Sprint(retainBytes)}, wire.Property{Key: "stream-max-segment-size-bytes", Value: fmt.Sprint(retainBytes / 4)})
	}
	b.connect(node, &wire.Create{Stream: name, Arguments: args}).Close()
	return name, func() { b.connect(node, &wire.Delete{Stream: name}).Close() }
}

// streamLoad is a set of clients that run until stop.
type streamLoad struct {
	*streamBroker
	ctx                                 context.Context
	cancel                              context.CancelFunc
	clients                             sync.WaitGroup
	confirmed, delivered, receivedBytes atomic.Int64 // confirmed and delivered count messages
}

func (b *streamBroker) newLoad() *streamLoad {
	l := &streamLoad{streamBroker: b}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	b.t.Cleanup(l.stop)
	return l
}

func (l *streamLoad) stop() {
	l.cancel()
	l.clients.Wait()
}

// startClient calls step repeatedly in a goroutine, until the load stops.
func (l *streamLoad) startClient(c streamConn, step func() error) {
	context.AfterFunc(l.ctx, func() { c.Close() })
	l.clients.Go(func() {
		var err error
		for err == nil && l.ctx.Err() == nil {
			err = step()
		}
		if l.ctx.Err() == nil {
			l.t.Error(err)
			l.cancel()
		}
	})
}

// nextFrame decodes the next frame into cmd. Any other command but a heartbeat is an error.
func (c streamConn) nextFrame(cmd wire.Command) error {
	f, err := c.Frames.Next()
	switch {
	case err != nil:
		return err
	case f.Key == wire.KeyHeartbeat:
		return c.nextFrame(cmd)
	case f.Key != cmd.Key():
		return fmt.Errorf("received %s instead of %s", f.Key, cmd.Key())
	}
	return wire.DecodeInto(f, cmd)
}

// addPublisher adds a publisher that sends AMQP 1.0 messages with bodies of bodyBytes bytes.
func (l *streamLoad) addPublisher(node int, stream string, bodyBytes int) {
	c := l.connect(node, &wire.DeclarePublisher{Stream: stream})
	entry := chunk.AppendEntry(nil, append(binary.BigEndian.AppendUint32([]byte("\x00\x53\x75\xb0"), uint32(bodyBytes)), make([]byte, bodyBytes)...))
	frame, window := &wire.Publish{Entries: make([]mq.StreamEntry, frameMessages)}, make(chan struct{}, framesInFlight)
	var id uint64
	l.startClient(c, func() error {
		select {
		case window <- struct{}{}:
		case <-l.ctx.Done():
		}
		for i := range frame.Entries {
			id++
			frame.Entries[i] = mq.StreamEntry{ID: id, Entry: entry}
		}
		return c.Send(frame)
	})
	confirm, pendingConfirms := new(wire.PublishConfirm), 0
	l.startClient(c, func() error {
		if err := c.nextFrame(confirm); err != nil {
			return err
		}
		l.confirmed.Add(int64(len(confirm.IDs)))
		for pendingConfirms += len(confirm.IDs); pendingConfirms >= frameMessages && l.ctx.Err() == nil; pendingConfirms -= frameMessages {
			<-window
		}
		return nil
	})
}

// addReader adds a reader that checks offsets. A nonzero rate limits it in bytes per second, and a nonzero end
// makes it start over at that offset.
func (l *streamLoad) addReader(node int, stream string, end uint64, rate int) {
	subscribe := &wire.Subscribe{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}}
	c, start, d := l.connect(node, subscribe), time.Now(), new(wire.Deliver)
	var next uint64
	var bytes int64
	_ = c.Send(&wire.Credit{Credit: chunkCredit}) // the next read reports a failed connection
	l.startClient(c, func() error {
		if err := c.nextFrame(d); err != nil {
			return err
		}
		if d.First() < next {
			return fmt.Errorf("%s delivers offset %d after %d", stream, d.First(), next)
		}
		next, bytes = d.First()+uint64(d.Records()), bytes+int64(len(d.Chunk))
		l.delivered.Add(int64(d.Records()))
		l.receivedBytes.Add(int64(len(d.Chunk)))
		if rate > 0 {
			<-time.After(time.Duration(float64(bytes)/float64(rate)*1e9) - time.Since(start))
		}
		if end == 0 || next < end {
			return c.Send(&wire.Credit{Subscription: subscribe.Subscription, Credit: 1})
		}
		if _, err := c.Call(&wire.Unsubscribe{}); err != nil {
			return err
		}
		next = 0
		if _, err := c.Call(subscribe); err != nil {
			return err
		}
		return c.Send(&wire.Credit{Credit: chunkCredit})
	})
}

// rates holds a load's per-second rates and the brokers' CPU time per confirmed message.
type rates struct{ confirmed, delivered, deliveredBytes, cpuMicros float64 }

// measure lets the load warm up for a second, and then measures it.
func (l *streamLoad) measure(duration time.Duration) rates {
	sample := func() (counters [4]float64) {
		counters = [4]float64{float64(l.confirmed.Load()), float64(l.delivered.Load()), float64(l.receivedBytes.Load())}
		for _, pid := range l.pids {
			counters[3] += float64(harness.CPUTime(pid).Microseconds())
		}
		return counters
	}
	<-time.After(time.Second)
	before, start := sample(), time.Now()
	<-time.After(duration)
	after, seconds := sample(), time.Since(start).Seconds()
	confirmedCount := after[0] - before[0]
	return rates{confirmedCount / seconds, (after[1] - before[1]) / seconds, (after[2] - before[2]) / seconds, (after[3] - before[3]) / confirmedCount}
}
