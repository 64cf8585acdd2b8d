package envelope

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const writeBytes = 64 << 10 // buffered bytes that trigger a write

// sender implements the publishing side of one protocol. One goroutine appends while another calls
// nextReceipt. Sequence numbers count the messages of a connection, starting at 1.
type sender interface {
	appendMessage(dst []byte, number, sequence int) []byte
	// appendCommit ends a transaction, or a sequence of messages without confirms. The node responds with a
	// receipt that covers all earlier messages.
	appendCommit(dst []byte, sequence int) []byte
	nextReceipt() (receipt, error)
}

type receipt struct {
	sequence            int
	cumulative, refused bool
}

var senderFactories = map[string]func(io.ReadWriter, messageCodec) (sender, error){amqp: newAMQPSender, amqpV10: newAMQP10Sender, stomp: newSTOMPSender, stream: newStreamSender, mqtt: newMQTTSender}

// publisher sends a range of messages as fast as its socket allows. After a failure it continues with the next message.
type publisher struct {
	run             *run
	node            int
	next, end       int
	signalConnected func()
}

func (r *run) startPublishers() {
	l := r.load
	var wg sync.WaitGroup
	r.publishersLeft.Store(int64(l.Publishers))
	nodes := r.publisherNodes()
	for i := range l.Publishers {
		wg.Add(1)
		p := &publisher{run: r, node: nodes[i%len(nodes)], next: l.firstMessage(i), end: l.firstMessage(i + 1), signalConnected: sync.OnceFunc(wg.Done)}
		r.clients.Go(func() {
			defer p.signalConnected()
			r.runWithRetry(fmt.Sprintf("publisher %d", i), p.publish)
			r.publishersLeft.Add(-1)
		})
	}
	wg.Wait()
}

// limitSendBuffer keeps a crowd of publishers from exhausting the machine's memory for TCP. The kernel would then drop
// the packets between the nodes too.
func limitSendBuffer(socket net.Conn, publishers int) error {
	const crowdBytes, usualBytesMax, bytesMin = 128 << 20, 2 << 20, 64 << 10
	if publishers*usualBytesMax <= crowdBytes {
		return nil
	}
	return socket.(*net.TCPConn).SetWriteBuffer(max(crowdBytes/publishers, bytesMin))
}

// publish uses one connection, and returns when all its messages have receipts.
func (p *publisher) publish(ctx context.Context) error {
	r := p.run
	socket, err := r.dial(ctx, p.node, r.load.PublishProtocol)
	if err != nil {
		return err
	}
	if err := limitSendBuffer(socket, r.load.Publishers); err != nil {
		return err
	}
	s, err := senderFactories[r.load.PublishProtocol](socket, r.messages)
	if err != nil {
		return err
	}
	if c, isAMQP := s.(*amqpSender); isAMQP && (r.load.isRunaway() || r.load.givesWay()) {
		c.onBlocked = r.onPublisherBlocked
	}
	r.recordProgress()
	p.signalConnected()
	if !r.publishGate.wait(ctx) {
		return ctx.Err()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	tracker := &receiptTracker{run: r, first: p.next, count: p.end - p.next, changed: make(chan struct{}, 1)}
	r.clients.Go(func() {
		if err := tracker.readReceipts(s); err != nil {
			cancel(err)
			socket.Close()
		}
	})
	if err := p.writeMessages(ctx, socket, s, tracker); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}

func (p *publisher) writeMessages(ctx context.Context, socket io.Writer, s sender, tracker *receiptTracker) error {
	l := p.run.load
	var out []byte
	for sequence := 1; p.next < p.end; sequence++ {
		out = s.appendMessage(out, p.next, sequence)
		p.next++
		p.run.sent.Add(1)
		if err := ctx.Err(); err != nil { // a sender that waited for credit has given up
			return err
		}
		endsTransaction := l.PublishMode == publishTx && sequence%l.Batch == 0
		mustWait := p.next == p.end || endsTransaction || l.publishPause() > 0
		if mustWait && l.PublishMode != publishConfirms {
			out = s.appendCommit(out, sequence)
		}
		if mustWait || len(out) >= writeBytes {
			p.run.awaitRecreated()
			if _, err := socket.Write(out); err != nil {
				return err
			}
			out = out[:0]
			p.run.recordProgress()
			time.Sleep(l.publishPause())
		}
		for mustWait && int(tracker.receiptCount.Load()) < sequence {
			select {
			case <-tracker.changed:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// receiptTracker tracks the outcomes of one connection's messages.
type receiptTracker struct {
	run          *run
	first, count int // the first message number, and the number of messages
	receiptCount atomic.Int64
	changed      chan struct{}
}

// readReceipts records receipts in the tracker until every message has one.
func (rt *receiptTracker) readReceipts(s sender) error {
	r, hasReceipt, nextCumulative := rt.run, newBitset(rt.count+1), 1
	// Closing a channel does not guarantee that its unconfirmed messages survive a crash.
	guaranteesDelivery := (r.load.PublishMode != publishUnconfirmed || !r.load.killsNode()) && !r.load.mayDropMessages()
	for int(rt.receiptCount.Load()) < rt.count {
		got, err := s.nextReceipt()
		switch {
		case err != nil:
			return err
		case got.sequence < 1 || got.sequence > rt.count:
			return corruptionError(fmt.Sprintf("a receipt is for message %d of %d", got.sequence, rt.count))
		case got.refused && !r.load.canRefusePublish() && !r.load.floodsRetained() && !r.nodeFailed.Load():
			return fmt.Errorf("the node refused message %d, although no queue is full", rt.first+got.sequence-1)
		}
		from := got.sequence
		if got.cumulative {
			from, nextCumulative = nextCumulative, max(nextCumulative, got.sequence+1)
		}
		var added int64
		for sequence := from; sequence <= got.sequence; sequence++ {
			if hasReceipt.add(sequence) {
				if added++; guaranteesDelivery && !got.refused {
					r.tracker.accepted.add(rt.first + sequence - 1)
				}
			}
		}
		rt.receiptCount.Add(added)
		r.receipts.Add(added)
		r.recordProgress()
		select {
		case rt.changed <- struct{}{}:
		default:
		}
	}
	return nil
}
