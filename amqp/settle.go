package amqp

import (
	"encoding/binary"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// settlementBatchMax is the number of batched settlements at which they are flushed.
const settlementBatchMax = 256

// settlementBatch holds settlements that have the same verdict and have not been passed to the broker yet.
// Their deliveries are marked as settled in the channel's deliveryState.
type settlementBatch struct {
	verdict mq.Verdict
	held    []mq.Held
}

// continuesBatch reports whether a frame can be handled without flushing its channel's settlements. A publish
// cannot, because it must not overtake the acknowledgement that frees its deduplication key.
func continuesBatch(f wire.Frame) bool {
	if f.Type != wire.FrameMethod {
		return true
	}
	if len(f.Payload) < 4 || binary.BigEndian.Uint16(f.Payload) != classBasic {
		return false
	}
	switch binary.BigEndian.Uint16(f.Payload[2:]) {
	case methodAck, methodNack, methodReject:
		return true
	}
	return false
}

// settlement is a basic.ack, a basic.nack or a basic.reject.
type settlement struct {
	verdict  mq.Verdict
	tag      uint64
	multiple bool
}

func parseSettlement(method uint16, payload []byte) (settlement, error) {
	switch method {
	case methodAck:
		var m wire.BasicAck
		err := wire.ParseAck(payload, &m)
		return settlement{mq.Ack, m.DeliveryTag, m.Multiple}, err
	case methodNack:
		var m wire.BasicNack
		err := wire.ParseNack(payload, &m)
		return settlement{negativeVerdict(m.Requeue, mq.Requeue), m.DeliveryTag, m.Multiple}, err
	default:
		var m wire.BasicReject
		err := wire.ParseReject(payload, &m)
		return settlement{negativeVerdict(m.Requeue, mq.Fail), m.DeliveryTag, false}, err
	}
}

func (s *slot) handleSettlement(method uint16, payload []byte) error {
	st, err := parseSettlement(method, payload)
	if err != nil {
		return err
	}
	return s.settle(st.verdict, st.tag, st.multiple)
}

// negativeVerdict returns the verdict of a nack or a reject. With requeue the two differ: only a reject
// counts as a failed delivery (RabbitMQ, "Quorum Queues").
func negativeVerdict(requeue bool, requeueVerdict mq.Verdict) mq.Verdict {
	if requeue {
		return requeueVerdict
	}
	return mq.Discard
}

// settle marks the deliveries that a settlement covers and adds them to the batch.
func (s *slot) settle(v mq.Verdict, tag uint64, multiple bool) error {
	ch, c := s.ch, s.conn
	batch := &ch.settlements
	if len(batch.held) > 0 && batch.verdict != v {
		if err := s.flushSettlements(); err != nil {
			return err
		}
	}
	batch.verdict = v
	if ch.tx != nil {
		return ch.tx.addSettlement(c.out, ch, v, tag, multiple)
	}
	var ok bool
	if batch.held, ok = c.out.markSettled(ch, tag, multiple, batch.held); !ok {
		return unknownTagError(tag)
	}
	s.settleRevoked(v, tag, multiple)
	if s.backlog.Busy() || len(batch.held) >= settlementBatchMax {
		return s.flushSettlements()
	}
	c.batchingSlot = s
	return nil
}

func unknownTagError(tag uint64) *mq.Error {
	return mq.Errorf(mq.PreconditionFailed, "unknown delivery tag %d", tag)
}

// settleRevoked settles the deliveries that a settlement covers, and that have timed out.
func (s *slot) settleRevoked(v mq.Verdict, tag uint64, multiple bool) {
	frontend.SettleLate(s.conn.Context(), s.conn.session, v, s.conn.out.takeRevoked(s.ch, tag, multiple))
}

// flushSettlements passes the batch to the broker. It removes the tags only afterwards, so that the channel
// still holds the deliveries if the call fails.
func (s *slot) flushSettlements() error {
	ch := s.ch
	if ch == nil || len(ch.settlements.held) == 0 {
		return nil
	}
	batch, n := &ch.settlements, len(ch.settlements.held)
	s.ch.CountSettled(batch.verdict, n)
	err := s.conn.session.Settle(s.conn.Context(), mq.Settlement{Verdict: batch.verdict, Held: batch.held})
	if cap(batch.held) > 4096 {
		batch.held = nil
	}
	batch.held = batch.held[:0]
	if err != nil {
		return err
	}
	s.conn.out.removeSettled(ch, n)
	return s.requeueOrphans()
}

// flushBeforeClose flushes the settlements that the client sent before an error or a close.
func (s *slot) flushBeforeClose() {
	c := s.conn
	if !s.backlog.Busy() && c.batchingSlot == s {
		c.batchingSlot = nil
	}
	if err := s.flushSettlements(); err != nil && c.Context().Err() == nil {
		c.Log.Warn("failed to apply the acknowledgements of a closing channel", "chan", s.number, "err", err)
	}
}

// requeueOrphans requeues the deliveries that arrived for ended consumers.
func (s *slot) requeueOrphans() error {
	orphans := s.conn.out.takeOrphans(s.ch)
	if len(orphans) == 0 {
		return nil
	}
	return s.conn.session.Settle(s.conn.Context(), mq.Settlement{Verdict: mq.Unsent, Held: orphans})
}

// handleRecover requeues all unsettled deliveries of the channel. It handles basic.recover and, with a nil
// response, basic.recover-async.
func (s *slot) handleRecover(requeue bool, response wire.Method) error {
	if !requeue {
		return mq.Errorf(mq.NotImplemented, "requeue=false")
	}
	if err := s.flushSettlements(); err != nil {
		return err
	}
	held, _ := s.conn.out.markSettled(s.ch, 0, true, nil)
	s.settleRevoked(mq.Requeue, 0, true)
	if len(held) > 0 {
		s.ch.CountSettled(mq.Requeue, len(held))
		if err := s.conn.session.Settle(s.conn.Context(), mq.Settlement{Verdict: mq.Requeue, Held: held}); err != nil {
			return err
		}
		s.conn.out.removeSettled(s.ch, len(held))
	}
	if response != nil {
		s.reply(response)
	}
	return nil
}
