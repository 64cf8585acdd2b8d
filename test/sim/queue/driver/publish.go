package driver

import (
	"fmt"
	"strings"

	"warren/amqp/wire"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// publishState is the publishing side of a channel.
type publishState struct {
	lastConfirmTag uint64
	unconfirmed    map[uint64]*history.Message // by tag
	allConfirmed   chan struct{}               // closed when unconfirmed becomes empty
	uncommitted    []*history.Message
}

func (ch *channel) publish(s ops.Step) {
	d := ch.driver
	d.mu.Lock()
	var replyTo requester
	isReply := s.Key == ops.ReplyQueue
	if isReply {
		replyTo, s.Key = d.requester, d.requester.address
	}
	if ch.record.Ending != history.Open || isReply && replyTo.address == "" {
		d.mu.Unlock()
		return
	}
	var frames []byte
	for i := range max(s.Count, 1) {
		m := &history.Message{
			Message: s.Message, Span: history.Span{From: d.now(), To: history.Never},
			ID: len(d.history.Messages), Exchange: s.Exchange, Key: s.Key, Channel: ch.record, Requester: replyTo.consumer,
		}
		if m.DedupKey == ops.UniqueKey {
			m.DedupKey = fmt.Sprint("m", m.ID)
		}
		if n := len(m.Groups); n > 0 {
			m.Groups = strings.Trim(m.Groups[i%n:][:1], string(ops.NoGroup))
		}
		d.history.Messages = append(d.history.Messages, m)
		ch.trackPublish(m)
		frames = ch.appendMessage(frames, m)
	}
	ch.write(frames)
	confirmed := ch.allConfirmed
	d.mu.Unlock()
	if s.Message.NoReceipt {
		ch.connection.close()
	} else if !s.Async && confirmed != nil {
		awaitClosed(confirmed, stepWait)
	}
}

func (ch *channel) trackPublish(m *history.Message) {
	if ch.record.Transactional {
		ch.uncommitted = append(ch.uncommitted, m)
		return
	}
	if len(ch.unconfirmed) == 0 {
		ch.unconfirmed, ch.allConfirmed = map[uint64]*history.Message{}, make(chan struct{})
	}
	ch.lastConfirmTag++
	ch.unconfirmed[ch.lastConfirmTag] = m
}

func (ch *channel) confirm(tag uint64, multiple bool, o history.Outcome) {
	if len(ch.unconfirmed) == 0 {
		return
	}
	for t, m := range ch.unconfirmed {
		if t == tag || multiple && t < tag {
			ch.setOutcome([]*history.Message{m}, o)
			delete(ch.unconfirmed, t)
		}
	}
	if len(ch.unconfirmed) == 0 {
		close(ch.allConfirmed)
	}
}

func (ch *channel) setOutcome(messages []*history.Message, o history.Outcome) {
	for _, m := range messages {
		m.To, m.Outcome = ch.driver.now(), o
	}
}

// commit ends a transaction. If it fails, any part of it may have taken effect, unless it is atomic.
func (ch *channel) commit() {
	if !ch.record.Transactional {
		return
	}
	var messages []*history.Message
	r := ch.call(ops.Step{Op: ops.Commit}, wire.TxCommit{}, func(r *history.Request) func() {
		settled := ch.txSettlements
		messages, ch.uncommitted, ch.txSettlements, ch.commitQueued = ch.uncommitted, nil, nil, false
		t := &history.Transaction{Commit: r, Messages: messages}
		ch.driver.history.Transactions = append(ch.driver.history.Transactions, t)
		for _, s := range settled {
			t.Settled = append(t.Settled, s.record)
			s.record.Settlement, s.record.SettledAt = s.settlement, ch.driver.now() // in the order in which they were sent
		}
		return func() {
			ch.setOutcome(messages, history.Done)
			for _, s := range settled {
				s.record.CommittedAt = r.To
			}
			deferred := ch.deferredSettlements
			ch.deferredSettlements = nil
			ch.sendSettlements(deferred...)
		}
	})
	if r.Outcome != history.Done {
		ch.driver.mu.Lock()
		defer ch.driver.mu.Unlock()
		ch.setOutcome(messages, history.Unknown)
	}
}

// enqueueCommit commits the acknowledgements of a transactional client during the final drain.
func (ch *channel) enqueueCommit() {
	if ch.record.Transactional && !ch.commitQueued {
		ch.commitQueued = true
		ch.client.enqueue(ch.commit)
	}
}

// rollback discards the publishes of a transaction. The deliveries that the transaction settled become
// unsettled again.
func (ch *channel) rollback() {
	if !ch.record.Transactional {
		return
	}
	ch.call(ops.Step{Op: ops.Rollback}, wire.TxRollback{}, func(*history.Request) func() {
		ch.setOutcome(ch.uncommitted, history.Refused)
		ch.unsettled = append(ch.txSettlements, ch.unsettled...)
		ch.uncommitted, ch.txSettlements = nil, nil
		return nil
	})
}
