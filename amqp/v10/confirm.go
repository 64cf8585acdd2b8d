package v10

import (
	"errors"
	"sync/atomic"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// actionPublish names a publish in the log and the audit trail.
const actionPublish = "transfer"

// publishingState is the part of a session that its publishers share.
type publishingState struct {
	unconfirmed atomic.Int64 // unsettled messages without an outcome
	confirms    bool         // an outcome was sent; guarded by the write queue's lock
}

func (s *publishingState) fillState(state *frontend.ChannelState) {
	state.Unconfirmed = int(s.unconfirmed.Load())
	state.Confirm = s.confirms || state.Unconfirmed > 0
}

func (p *publisher) countUnconfirmed(delta int64) {
	p.unconfirmed.Add(delta)
	p.link.session.publishing.unconfirmed.Add(delta)
}

// Confirm implements mq.Confirmer. The tag is the delivery-id.
func (p *publisher) Confirm(tag uint64, o mq.Outcome) {
	out := p.link.conn.out
	out.Lock()
	defer out.Unlock()
	state := wire.State{Kind: wire.Accepted}
	switch {
	case o == mq.Unroutable:
		state.Kind = wire.Released
		p.link.session.channel.CountReturn()
	case o.Nacked():
		state = wire.State{Kind: wire.Rejected, Error: rejectionOf(o, p.refusedBy[tag])}
	}
	if len(p.refusedBy) > 0 {
		delete(p.refusedBy, tag)
	}
	p.countUnconfirmed(-1)
	p.queueOutcomeLocked(uint32(tag), &state)
}

// Return implements mq.Returner.
func (p *publisher) Return(tag uint64, _ mq.Content) { p.Confirm(tag, mq.Unroutable) }

// RefusedBy implements mq.RefusalListener.
func (p *publisher) RefusedBy(tag uint64, queue string) {
	out := p.link.conn.out
	out.Lock()
	defer out.Unlock()
	if p.refusedBy == nil {
		p.refusedBy = map[uint64]string{}
	}
	p.refusedBy[tag] = queue
}

// rejectionOf returns the error for a message that a queue did not confirm. fullQueue may be empty.
func rejectionOf(o mq.Outcome, fullQueue string) *wire.Error {
	e, reason := wire.Errorf(wire.PreconditionFailed, "a queue is unavailable, and may not have stored the message"), "unavailable"
	info, start := codec.Begin(nil, codec.Map)
	count := 2
	if o == mq.Refused {
		e, reason = wire.Errorf(wire.ResourceLimitExceeded, "a queue exceeded maximum length"), "maxlen"
		if fullQueue != "" {
			e.Description = "queue '" + fullQueue + "' exceeded maximum length"
			info, count = codec.AppendString(codec.AppendSymbol(info, "queue"), fullQueue), 4
		}
	}
	info = codec.AppendSymbol(codec.AppendSymbol(info, "reason"), reason)
	e.Info = codec.ValueOf(codec.Finish(info, start, count))
	return e
}

func (p *publisher) queueOutcome(id uint32, state wire.State) {
	out := p.link.conn.out
	out.Lock()
	defer out.Unlock()
	p.queueOutcomeLocked(id, &state)
}

func (p *publisher) queueOutcomeLocked(id uint32, state *wire.State) {
	if p.link.detached {
		return
	}
	s := p.link.session
	if !state.Transactional {
		s.publishing.confirms = true
		s.channel.CountConfirms(state.Kind != wire.Rejected, 1)
	}
	if !p.settlesSecond {
		s.queueDispositionLocked(wire.Receiver, id, id, state)
		return
	}
	d := wire.Disposition{Role: wire.Receiver, First: id, Last: id, State: *state}
	d.State.Error = s.conn.fitError(state.Error)
	s.queueLocked(&item{kind: itemFrame, encoded: encodeFrame(s.number, &d)})
}

// refuse rejects a message that is not published. A settled message has no outcome, so its error ends the link.
func (p *publisher) refuse(id uint32, settled bool, err error) error {
	if settled || scopeOf(err) != 0 {
		return err
	}
	p.queueOutcome(id, wire.State{Kind: wire.Rejected, Error: p.link.conn.toWireError(err, actionPublish)})
	return nil
}

// handlePublishError handles the broker's error for a message. It returns the errors that end the link or the
// session.
func (p *publisher) handlePublishError(tag uint64, settled bool, err error) error {
	e, ok := errors.AsType[*mq.Error](err)
	if !settled && (!ok || e.Code == mq.InternalError) { // a leader is missing, so a later message may succeed
		p.Confirm(tag, mq.Rejected)
		return nil
	}
	if !settled {
		p.countUnconfirmed(-1)
	}
	switch {
	case !ok, e.Code == mq.AccessRefused, e.Cause == mq.WrongUserID:
		return escalateRefusal(err)
	case e.Code == mq.NotFound && !p.anonymous:
		if !settled {
			p.queueOutcome(uint32(tag), wire.State{Kind: wire.Released})
		}
		return err
	}
	return p.refuse(uint32(tag), settled, e)
}
