package pump

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"warren/bridge"
	"warren/mq"
)

// stopWait limits each of the two steps of a stop.
const stopWait = 2 * time.Second

// stop ends a run so that the next run repeats as few messages as possible. It tolerates failures, because
// the source requeues the unacknowledged messages when the connection closes.
func (p *pump) stop() {
	p.source.DiscardContent()
	p.source.endReadAhead()
	p.discardDeliveries()
	p.awaitConfirms()
	ctx, cancel := context.WithTimeout(p.callCtx, stopWait)
	defer cancel()
	released := p.releaseSource(ctx)
	p.awaitCall(ctx, &p.count.checkpointRunning)
	p.count.checkpointDue = true
	p.checkpointIfDue()
	p.awaitCall(ctx, &p.count.checkpointRunning)
	if released {
		_ = p.source.Close(ctx) // the response proves that the source has processed the settlements
	}
	p.reportProgress()
}

// awaitConfirms waits for the confirms or nacks of the published messages.
func (p *pump) awaitConfirms() {
	d := &p.destination
	timeout := time.NewTimer(stopWait)
	defer timeout.Stop()
	for giveUp := false; ; {
		if _ = p.processConfirms(); giveUp || p.inFlight == 0 || d.sawReturn {
			return
		}
		select {
		case <-d.confirms.Ready():
		case <-d.Done():
			giveUp = true
		case <-timeout.C:
			giveUp = true
		}
	}
}

// releaseSource acknowledges the messages that the destination has accepted, and requeues the rest. A nack
// does not count towards the queue's delivery limit, but closing the channel would.
func (p *pump) releaseSource(ctx context.Context) bool {
	s := &p.source
	if s.Err() != nil {
		return false
	}
	if !s.transactional {
		p.commitAcks(p.ackDeliveries(true))
	}
	if !p.awaitCall(ctx, &s.requestInFlight) {
		return false
	}
	if s.consuming && p.Buffer {
		// Lock the buffer first. Without its consumer, it looks empty and unused until the requeue arrives.
		p.startCall(&s.requestInFlight, p.lockBuffer, p.cancelConsumer)
	} else if s.consuming {
		p.cancelConsumer()
	}
	if !p.awaitCall(ctx, &s.requestInFlight) || s.consuming {
		return false
	}
	p.discardDeliveries()
	acked := p.ackDeliveries(true)
	if n := len(p.unacked); n > 0 {
		s.Requeue(p.unacked[n-1].tag, true)
	}
	p.commitAcks(acked)
	return p.awaitCall(ctx, &s.requestInFlight)
}

// lockBuffer takes the lock of the source queue. It ignores a refusal caused by permissions or a queue limit:
// that would prevent DeleteEmpty too, and the pump must still requeue its messages.
func (p *pump) lockBuffer(ctx context.Context) error {
	if _, err := Change(ctx, p.ends.Source, lockDeclaration(p.Queue)); !HasCode(err, mq.AccessRefused) && !HasCode(err, mq.PreconditionFailed) {
		return err
	}
	return nil
}

// awaitCall waits for a call to finish, and reports whether it did before ctx ended.
func (p *pump) awaitCall(ctx context.Context, busy *bool) bool {
	for *busy {
		select {
		case result := <-p.results:
			_ = result()
		case <-p.source.deliveries.Ready():
			p.discardDeliveries()
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// discardDeliveries frees the memory of the deliveries that will be requeued.
func (p *pump) discardDeliveries() {
	deliveries := p.source.deliveries.Take(math.MaxInt)
	for i := range deliveries {
		deliveries[i].Lease.Release()
	}
	if len(deliveries) > 0 {
		p.trackUnacked(&entry{tag: deliveries[len(deliveries)-1].Tag})
	}
}

// nackCountingVersions are the RabbitMQ versions whose quorum queues count every requeue as a failed
// delivery. By default they drop a message after 20.
var nackCountingVersions = []string{"4.0.", "4.1.", "4.2."}

// deliveryCountMax is the delivery count at which a link stops retrying if its source is one of
// nackCountingVersions.
const deliveryCountMax = 10

// nearDeliveryLimit reports whether this run has failed to forward a message that the source would
// drop after some more attempts.
func (p *pump) nearDeliveryLimit() bool {
	if p.destination.hasAccepted || p.pendingCount() == 0 || p.source.firstDeliveryCount < deliveryCountMax || p.ends.sourceConnection().Err() != nil {
		return false
	}
	version, _ := p.ends.sourceConnection().Server().String("version")
	return slices.ContainsFunc(nackCountingVersions, func(prefix string) bool { return strings.HasPrefix(version, prefix) })
}

// blockUntilRestart keeps the link from reconnecting until an operator restarts it.
func (p *pump) blockUntilRestart(ctx context.Context, cause error) error {
	reason := fmt.Sprintf("stopped before the source's delivery limit drops messages; fix the cause and restart the link: %v", cause)
	p.host.Report(func(progress *bridge.Progress) { progress.Blocked = reason })
	<-ctx.Done()
	return ctx.Err()
}
