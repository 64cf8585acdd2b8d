package shovel

import (
	"context"
	"crypto/rand"
	"errors"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/mq"
)

// A shovel that copied an exchange or a stream from another broker to this cluster may be imported here
// with that broker's definitions. It would then copy each message without end.

var errLoop = errors.New("dest-uri leads to this cluster, so the shovel would copy messages into its own source: delete the shovel, or change its destination")

// checkLoop fails if the destination's address leads back to a local source that keeps or copies its messages.
func (s *shovel) checkLoop(ctx context.Context, h bridge.Host, ends *pump.Ends) error {
	from, to := ends.SourceURI, ends.DestinationURI
	if !from.IsLocal() || to.IsLocal() || from.VHost() != to.VHost() || s.deleteAfter != never ||
		!ends.Destination.Extended() || ends.Destination.ClusterName() != h.ClusterName() || !s.keepsAddress(h, from.VHost()) {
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

// keepsAddress reports whether the source is an exchange or a stream, and the destination has the same names.
func (s *shovel) keepsAddress(h bridge.Host, vhost string) bool {
	from, to := &s.source, &s.destination
	keeps := func(source, destination *string) bool {
		return destination == nil || source != nil && *source == *destination
	}
	if from.exchange != nil {
		return to.queue == "" && keeps(from.exchange, to.exchange) && keeps(from.key, to.key)
	}
	view, _ := h.View()
	q := view.Queue(vhost, from.queue)
	return q != nil && q.IsStream() && (to.queue == from.queue || to.queue == "" && to.exchange == nil && to.key == nil)
}
