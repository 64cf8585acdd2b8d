package pump

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"warren/amqp/client"
	"warren/bridge"
)

const (
	// tickInterval is the period of the checks that no event triggers.
	tickInterval = time.Second
	// stallMax is how long a message may wait for the destination. It is below RabbitMQ's default
	// consumer timeout, which would close the channel and count a failed delivery.
	stallMax = 10 * time.Minute
)

// pump is the state of one Run.
type pump struct {
	Config
	host bridge.Host
	ends *Ends
	tracker

	source      source
	destination destination
	credit      credit
	backlog     backlog
	count       limitProgress
	dedup       dedupState

	// Asynchronous calls run in callCtx, which outlives the context of Run. Each sends one function to
	// results.
	callCtx context.Context
	calls   sync.WaitGroup
	results chan func() error
}

// callKinds is the number of calls that can run at once: a publish, a request to the source, a poll of the
// backlog, a checkpoint and two calls of Host.Confirm.
const callKinds = 6

// Run forwards messages until ctx ends, a connection fails or the work is done, and then stops gracefully. It
// returns the context's error, the failure or bridge.ErrFinished. An Ends value must not be reused for
// another Run.
func Run(ctx context.Context, h bridge.Host, ends *Ends, cfg Config) error {
	cfg.Prefetch = min(cmp.Or(cfg.Prefetch, prefetchMax), prefetchLimit(ends.sourceConnection().MemoryLimit()))
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p := &pump{Config: cfg, host: h, ends: ends, callCtx: callCtx, results: make(chan func() error, callKinds)}
	defer p.calls.Wait()
	defer cancel()
	if err := p.openChannels(ctx); err != nil {
		return err
	}
	err := p.forward(ctx)
	p.stop()
	p.dropContents()
	if ctx.Err() == nil && p.nearDeliveryLimit() {
		return p.blockUntilRestart(ctx, err)
	}
	return err
}

func (p *pump) openChannels(ctx context.Context) error {
	p.source.active, p.destination.window, p.backlog.messages = p.Active == nil, 1, -1
	if err := p.destination.open(ctx, p.ends); err != nil {
		return destinationError(err)
	}
	if err := p.source.open(ctx, p.ends); err != nil {
		return sourceError(err)
	}
	return p.enableDedup(ctx)
}

// forward runs the pump's main loop.
func (p *pump) forward(ctx context.Context) (err error) {
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for err == nil {
		p.startPendingWork()
		if p.isFinished() {
			return bridge.ErrFinished
		}
		if p.source.holdErr != nil && p.pendingCount() == 0 {
			return p.source.holdErr
		}
		select {
		case <-p.source.deliveries.Ready():
		case <-p.destination.confirms.Ready():
			err = p.processConfirms()
		case result := <-p.results:
			err = result()
		case active, open := <-p.Active:
			if p.source.active = active; !open {
				p.Active = nil
			}
		case <-p.destination.retryTimer:
			p.destination.retryTimer = nil
			p.retryNacked()
		case <-p.source.getTimer:
			p.source.getTimer = nil
		case <-ticker.C:
			err = p.handleTick()
		case <-p.source.Done():
			err = sourceError(p.source.Err())
		case <-p.destination.Done():
			err = destinationError(p.destination.Err())
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// startPendingWork starts all work that the current state permits.
func (p *pump) startPendingWork() {
	p.receiveDeliveries()
	p.confirmRedeliveries()
	p.publishBatch()
	p.updateCredit()
	if !p.source.transactional {
		p.sendAcks()
	}
	p.updateConsumer()
	p.pollBacklog()
	if p.source.transactional {
		p.sendAcks()
	}
	p.checkpointIfDue()
	p.readAheadIfStuck()
	p.reportProgress()
}

func (p *pump) handleTick() error {
	p.backlog.ticksSincePoll++
	p.count.checkpointDue = true
	p.credit.idleTicks++
	if p.waitsWithoutLimit() {
		return nil
	}
	// Stopping would lose a message that has already been acknowledged.
	if e := p.oldestPending(); e != nil && !e.ackable && time.Since(e.receivedAt) > stallMax {
		return fmt.Errorf("a message waited %v for the destination and was returned to the source: %s",
			stallMax, cmp.Or(p.blockedReason(), "the destination is slow"))
	}
	return nil
}

// startCall runs call on another goroutine. *busy is true until the main loop has received the result. If the
// call succeeds, the loop then runs done. The loop keeps forwarding meanwhile, so it is safe for the call's
// response to be queued behind deliveries.
func (p *pump) startCall(busy *bool, call func(context.Context) error, done func()) {
	*busy = true
	p.calls.Go(func() {
		err := call(client.BehindDeliveries(p.callCtx))
		p.results <- func() error {
			if *busy = false; err == nil {
				done()
			}
			return err
		}
	})
}

func (p *pump) reportProgress() {
	d := &p.destination
	current := bridge.Progress{
		Running: p.source.established, Blocked: p.blockedReason(), Pending: p.pendingCount(), Backlog: p.backlog.messages,
		Remaining: p.remainingCount(), Once: p.dedup.enabled, Forwarded: d.unreportedAccepted, InDoubt: d.unreportedInDoubt,
	}
	d.unreportedAccepted, d.unreportedInDoubt = 0, 0
	if e := p.oldestPending(); e != nil {
		current.Oldest = e.receivedAt
	}
	p.host.Report(func(total *bridge.Progress) {
		current.Forwarded += total.Forwarded
		current.InDoubt += total.InDoubt
		current.Fields = total.Fields
		*total = current
	})
}
