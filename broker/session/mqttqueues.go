package session

import (
	"context"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/session/mqttqueue"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/mqtt"
)

// OpenQueues returns the queues of an MQTT client's subscriptions to an exchange.
func (s *Session) OpenQueues(clientID, exchange string, keys mqtt.KeyFormat) *mqttqueue.Client {
	return &mqttqueue.Client{Cluster: s.home.mqttCluster(), Editor: s.topology, Sender: s, ClientID: clientID, Exchange: exchange, Keys: keys}
}

func (h *Home) mqttCluster() mqttqueue.Cluster {
	return mqttqueue.Cluster{Meta: h.meta, Queues: h.Queues}
}

// sweepSharedQueues starts a sweep of the queues of shared MQTT subscriptions, if this node leads the metadata.
func (h *Home) sweepSharedQueues() {
	if !h.meta.Leads() {
		return
	}
	go func() { // bounded by the timeout
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		defer cancel()
		if err := h.mqttCluster().Sweep(ctx); err != nil {
			h.slog.Debug("queues of shared subscriptions not swept", "err", err)
		}
	}()
}

// SendDirectly implements mqttqueue.Sender. It checks no permission. It does not wait for an alarm to end, because
// the messages themselves may be what uses the memory.
func (s *Session) SendDirectly(ctx context.Context, name string, messages []mq.Publish) error {
	h := s.home
	defaultExchange := h.meta.View().Exchange(s.vhost, "")
	if defaultExchange == nil || len(messages) == 0 {
		return nil
	}
	routed, _, err := h.router.Route(h.meta.View(), defaultExchange, messages[0].Content, [][]byte{[]byte(name)})
	switch {
	case err != nil:
		return err
	case len(routed.Targets) == 0:
		return meta.NoQueue(s.vhost, name)
	case h.Alarms.Blocks(routed.Targets):
		return mqtt.ErrAlarm
	}
	outcome := make(outcomeChannel, 1)
	w := outbox.Join(len(messages), outbox.Waiter{Confirm: outcome})
	defer s.Flush()
	for i := range messages {
		p := &messages[i]
		m := route.Message{Content: p.Content, TTLMs: p.ExpirationMs, NowMs: h.nowMs()}
		if p.Persistent {
			m.Flags = queue.Persistent
		}
		if err := s.sendToTarget(ctx, &routed.Targets[0], &m, w, false); err != nil {
			return err
		}
	}
	s.Flush()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case o := <-outcome:
		switch {
		case o == mq.Refused:
			return mq.Errorf(mq.ResourceError, "queue '%s' is full", name)
		case o.Nacked():
			return mq.Errorf(mq.InternalError, "the leader of queue '%s' did not accept a message", name)
		}
		return nil
	}
}

// outcomeChannel is an mq.Confirmer for one outcome. It must have room for it.
type outcomeChannel chan mq.Outcome

func (c outcomeChannel) Confirm(_ uint64, o mq.Outcome) { c <- o }
