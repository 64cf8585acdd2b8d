package shovel

import (
	"context"
	"crypto/rand"
	"errors"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/mq"
)

// A shovel that copied an exchange or a stream from another broker to this cluster may be imported here
// with that broker's definitions. It would then copy each message without end.

var errLoop = errors.New("dest-uri leads to this cluster, so the shovel would copy messages into its own source: delete the shovel, or change its destination")

// checkLoop fails if the destination's address leads back to a local source that keeps or copies its messages.
func (s *shovel) checkLoop(ctx context.Context, h bridge.Host, ends *pump.Ends) error {
	from, to := ends.SourceURI, ends.DestinationURI
	if !from.IsLocal() || to.IsLocal() || from.VHost() != to.VHost() || s.deleteAfter != never ||
		!ends.Destination.Extended() || ends.Destination.ClusterName() != h.ClusterName() || !s.feedsSource(h, from.VHost()) {
		return nil
	}
	// Two clusters can have one name, but not one lock.
	var same bool
	probe := s.bufferName(h) + " " + rand.Text()
	err := with(ctx, h, s.source.uris, func(c *client.Conn) (err error) {
		if err = pump.Lock(ctx, c, probe); err == nil {
			same, err = pump.IsLocked(ctx, ends.Destination, probe)
		}
		return err
	})
	switch {
	case same:
		return errLoop
	case pump.HasCode(err, mq.AccessRefused) || pump.HasCode(err, mq.PreconditionFailed):
		return nil // permissions or a queue limit prevent the check
	}
	return err
}

// feedsSource reports whether the source is an exchange or a stream that the destination's names lead to
// in this cluster. It does not follow bindings between exchanges.
func (s *shovel) feedsSource(h bridge.Host, vhost string) bool {
	view, _ := h.View()
	from, to := &s.source, &s.destination
	if from.exchange != nil {
		return to.queue == "" && (to.exchange == nil || *to.exchange == *from.exchange) &&
			to.mayMatch(view.Exchange(vhost, *from.exchange), s.buffer(h).Binding.Key)
	}
	switch q := view.Queue(vhost, from.queue); {
	case q == nil || !q.IsStream():
		return false
	case to.queue != "":
		return to.queue == from.queue
	case to.exchange == nil || *to.exchange == "":
		return to.key == nil || *to.key == from.queue
	}
	for b := range view.BindingsFrom(vhost, *to.exchange) {
		if !b.ToExchange && b.Destination == from.queue && to.mayMatch(view.Exchange(vhost, b.Source), b.Key) {
			return true
		}
	}
	return false
}

// mayMatch reports whether the destination's messages keep their routing keys, or get one that matches a binding of x.
func (e *end) mayMatch(x *meta.Exchange, bindingKey string) bool {
	return e.key == nil || *e.key == bindingKey || x != nil && (x.Type == "fanout" || x.Type == "topic" && bindingKey == "#")
}
