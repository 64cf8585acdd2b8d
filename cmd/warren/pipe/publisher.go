package pipe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"warren/amqp/client"
	"warren/internal/safetext"
	"warren/mq"
	"warren/mq/format"
)

const (
	// The limits of the unconfirmed messages.
	unconfirmedMax      = 1024
	unconfirmedBytesMax = 16 << 20

	// safeBytes is a size of a body or of properties that every broker accepts.
	safeBytes = 4000
	// acceptedRoutesMax bounds precedents.routes.
	acceptedRoutesMax = 1024
)

// publisher publishes messages in a pipeline, and stops at the first failure.
type publisher struct {
	ch         *client.Channel
	mandatory  bool
	ledger     ledger
	precedents precedents
	timeout    time.Duration
	watchdog   *time.Timer // runs while the publisher waits for the broker
}

// newPublisher returns a publisher that calls cancel if the broker does not answer within timeout.
func newPublisher(mandatory bool, timeout time.Duration, cancel context.CancelCauseFunc) *publisher {
	if timeout == 0 {
		timeout = math.MaxInt64
	}
	watchdog := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("the broker confirmed nothing for %v", timeout)) })
	return &publisher{mandatory: mandatory, timeout: timeout, watchdog: watchdog}
}

func (p *publisher) open(ctx context.Context, conn *client.Conn, declare bool, queue string) (err error) {
	defer p.watchdog.Stop()
	if declare {
		if err := declareIfMissing(ctx, conn, queue); err != nil {
			return err
		}
	}
	if p.ch, err = conn.Channel(ctx); err != nil {
		return err
	}
	p.ch.KeepReturns()
	return p.ch.SelectConfirms(ctx)
}

// run publishes until the input ends or interrupt is closed, and then waits for the confirms.
func (p *publisher) run(ctx context.Context, interrupt <-chan struct{}, messages <-chan inputMessage) error {
	defer p.watchdog.Stop()
	err := p.publishAll(ctx, interrupt, messages)
	if waitErr := p.awaitConfirms(ctx, p.ledger.isSettled); err == nil {
		err = waitErr
	}
	return p.ledger.report(err)
}

func (p *publisher) publishAll(ctx context.Context, interrupt <-chan struct{}, messages <-chan inputMessage) error {
	for !p.ledger.hasFailure() {
		select {
		case m, ok := <-messages:
			if !ok {
				return context.Cause(ctx)
			}
			if m.err != nil {
				return atLine(m.line, m.err)
			}
			if err := p.publish(ctx, m); err != nil {
				return err
			}
		case <-p.ch.Confirms.Ready():
			p.takeConfirms()
		case <-p.ch.Done():
			return p.ch.Err()
		case <-interrupt:
			return errInterrupted
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// publish sends a message. A broker refuses some messages by closing the channel, which identifies no message
// and leaves all unconfirmed ones in doubt. A message without a precedent is therefore sent alone.
func (p *publisher) publish(ctx context.Context, m inputMessage) error {
	alone, canSend := p.precedents.add(m.content), p.ledger.hasRoom
	if alone {
		canSend = p.ledger.isSettled
	}
	if err := p.awaitConfirms(ctx, canSend); err != nil || p.ledger.hasFailure() {
		return err
	}
	if p.ledger.isSettled() {
		p.watchdog.Reset(p.timeout)
	}
	seq, err := p.ch.Publish(ctx, client.Publishing{Content: m.content, Mandatory: p.mandatory})
	if err != nil {
		return err
	}
	if p.ledger.add(seq, m.line, m.content); !alone {
		return nil
	}
	err = p.awaitConfirms(ctx, p.ledger.isSettled)
	if isRefusal(err) {
		p.ledger.refuseLast(err)
		return nil
	}
	return err
}

// isRefusal reports whether err is the broker's answer to a message that it has not routed.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*mq.Error](err)
	return ok && (e.Code == mq.NotFound || e.Code == mq.AccessRefused || e.Code == mq.PreconditionFailed || e.Code == mq.FrameError)
}

// awaitConfirms takes confirms until done returns true.
func (p *publisher) awaitConfirms(ctx context.Context, done func() bool) (err error) {
	for !done() {
		if err != nil {
			return err
		}
		select {
		case <-p.ch.Confirms.Ready():
		case <-p.ch.Done():
			err = p.ch.Err()
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		p.takeConfirms()
	}
	return nil
}

func (p *publisher) takeConfirms() {
	for _, c := range p.ch.Confirms.Take(math.MaxInt) {
		p.ledger.apply(c)
	}
	if p.ledger.isSettled() {
		p.watchdog.Stop()
	} else {
		p.watchdog.Reset(p.timeout)
	}
}

// precedents remembers the traits of the published messages for which a broker may close the channel.
type precedents struct {
	routes                   map[[2]string]bool // exchange and user ID
	bodyBytes, propertyBytes int                // the largest
}

// add records a message, and reports whether it has a new trait.
func (p *precedents) add(c mq.Content) bool {
	route := [2]string{string(c.Exchange()), string(format.UserID(c))}
	if p.routes[route] && len(c.Body()) <= p.bodyBytes && format.PropertiesBytes(c) <= p.propertyBytes {
		return false
	}
	if p.routes == nil || len(p.routes) == acceptedRoutesMax {
		p.routes = map[[2]string]bool{}
	}
	p.routes[route] = true
	p.bodyBytes, p.propertyBytes = max(p.bodyBytes, len(c.Body()), safeBytes), max(p.propertyBytes, format.PropertiesBytes(c), safeBytes)
	return true
}

// reportBlocks tells the user when the broker blocks or unblocks the connection, until stop is called.
func reportBlocks(conn *client.Conn, out io.Writer) (stop func()) {
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for reported := ""; ; {
			select {
			case <-stopped:
				return
			case <-tick.C:
			}
			switch reason := conn.Blocked(); reason {
			case reported:
			case "":
				fmt.Fprintln(out, "warren: the broker accepts messages again")
				reported = reason
			default:
				fmt.Fprintf(out, "warren: waiting, because the broker blocks publishers: %s\n", safetext.Message(reason))
				reported = reason
			}
		}
	})
	return func() { close(stopped); wg.Wait() }
}
