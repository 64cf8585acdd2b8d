package federation

import (
	"slices"

	"warren/bridge/pump"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// hopFields returns the fields that begin every entry of the format.ReceivedFrom header.
func (l *link) hopFields(address string, m *pump.Message) mq.Table {
	return mq.Table{{Key: "uri", Value: address}, {Key: l.objectType, Value: l.remoteName}, {Key: "redelivered", Value: m.Redelivered}}
}

// withHops returns c with latest and earlier as its format.ReceivedFrom header. It removes the user ID unless
// the upstream is trusted.
func (l *link) withHops(c mq.Content, latest mq.Table, earlier []any) mq.Content {
	if !l.trustUserID {
		c = format.WithoutProperty(c, basic.HasUserID)
	}
	return format.WithHeader(c, format.ReceivedFrom, append([]any{latest}, earlier...))
}

// transform returns a function that addresses messages to the local exchange. The function drops messages
// that would loop or exceed the hop limit, because an upstream without the exchange type
// x-federation-upstream does not filter them.
//
// If a message shows that the upstream has lost the link's bindings, which it needs to reveal the message's
// BCC keys, the run ends. That message and all later ones stay at the upstream. The next run restores the
// bindings before it consumes.
func (l *exchangeLink) transform(address string, upstreamIsWarren bool, bs *bindings) func(*pump.Message) bool {
	var hold bool
	return func(m *pump.Message) bool {
		headers := format.Headers(m.Content)
		if !hold && upstreamIsWarren && format.AwaitsBindings(headers) && bs.hasBindings.Load() {
			hold = true
			close(bs.bindingsLost)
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

// transform returns a function that records the original exchange and routing key of a message, and counts
// the message's visits to the upstream queue. The header has one entry per queue, so it does not grow when a
// message moves back and forth.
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
			same := from == address && queue == l.remoteName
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
