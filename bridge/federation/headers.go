package federation

import (
	"slices"

	"warren/bridge/pump"
	"warren/mq"
	"warren/mq/format"
)

// hopFields returns the fields that begin every entry of format.ReceivedFrom.
func (l *link) hopFields(address string, m *pump.Message) mq.Table {
	return mq.Table{{Key: "uri", Value: address}, {Key: l.object, Value: l.remote}, {Key: "redelivered", Value: m.Redelivered}}
}

// withHops returns a message as it arrives downstream.
func (l *link) withHops(c mq.Content, latest mq.Table, earlier []any) mq.Content {
	if !l.trustUserID {
		c = format.WithoutProperty(c, format.HasUserID)
	}
	return format.WithHeader(c, format.ReceivedFrom, append([]any{latest}, earlier...))
}

// transform addresses messages to the local exchange. It drops those that would loop or travel too far,
// because the upstream does not filter them if it lacks the type x-federation-upstream.
//
// A message whose BCC keys need the link's lost bindings ends the run, and stays at the upstream with all
// later ones. The next run restores the bindings before it consumes.
func (l *exchangeLink) transform(address string, upstreamIsWarren bool, bs *bindings) func(*pump.Message) bool {
	var hold bool
	return func(m *pump.Message) bool {
		headers := format.Headers(m.Content)
		if !hold && upstreamIsWarren && format.AwaitsBindings(headers) && bs.nonEmpty.Load() {
			hold = true
			close(bs.lost)
		}
		if len(format.BlindKeys(headers)) > 0 {
			bs.sawMaskedBCC.Store(true)
		}
		hops := format.Hops(headers)
		if m.Hold = hold; hold || !bs.to.Admits(hops, l.maxHops) {
			return false
		}
		c := l.withHops(m.Content, append(l.hopFields(address, m), bs.from.Fields()...), hops)
		m.Content = format.WithAddress(c, l.id.Name, string(c.RoutingKey()))
		return true
	}
}

// transform records the first address of a message, and counts its visits to the upstream queue. Each
// queue has one entry, so the header of a message that moves often does not grow.
func (l *queueLink) transform(address string) func(*pump.Message) bool {
	return func(m *pump.Message) bool {
		c := m.Content
		hops := format.Hops(format.Headers(c))
		if !slices.ContainsFunc(hops, isQueueHop) { // an exchange link keeps the routing key
			c = format.WithHeader(c, "x-original-exchange", string(c.Exchange()))
			c = format.WithHeader(c, "x-original-routing-key", string(c.RoutingKey()))
		}
		var visits int64
		hops = slices.DeleteFunc(hops, func(hop any) bool {
			entry, _ := hop.(mq.Table)
			from, _ := entry.String("uri")
			queue, _ := entry.String("queue")
			same := from == address && queue == l.remote
			if same {
				visits, _ = entry.Int("visit-count")
			}
			return same
		})
		m.Content = l.withHops(c, append(l.hopFields(address, m), mq.Field{Key: "visit-count", Value: visits + 1}), hops)
		return true
	}
}

func isQueueHop(hop any) bool {
	entry, _ := hop.(mq.Table)
	_, is := entry.Get("queue")
	return is
}
