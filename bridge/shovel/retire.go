package shovel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/internal/safetext"
	"warren/mq"
)

// A buffer is the queue through which a shovel reads an exchange. Before a shovel reads its current source,
// it retires the buffers of its former definitions: it unbinds each buffer, forwards its messages, and
// deletes it if it is empty. A deleted shovel does the same without forwarding. A buffer that holds messages
// is never deleted.

const (
	// After a failure, the wait before the next attempt equals the time since the first failure, within these
	// bounds. After retireTimeout, the shovel abandons the buffer.
	retireDelayMin = 5 * time.Second
	retireDelayMax = 5 * time.Minute
	retireTimeout  = 7 * 24 * time.Hour
)

// errRetire interrupts reading from the current source when a former buffer's broker is reachable again.
var errRetire = errors.New("a former queue can be retired")

// forwardError is a failure to forward a buffer's messages. It is the only retireBuffer error that ends a
// run.
type forwardError struct{ error }

// inheritBuffer adopts the buffer that a deleted shovel of the same name has left, as a former buffer to
// retire. It does so only if the new shovel reads a local queue. A shovel that reads an exchange uses that
// buffer as its current one.
func (s *shovel) inheritBuffer(h bridge.Host, st *state) {
	view, _ := h.View()
	from, name := s.source.uris[0], s.bufferName(h)
	if s.source.queue != "" && from.IsLocal() && view.Queue(from.VHost(), name) != nil &&
		!slices.ContainsFunc(st.FormerBuffers, func(b *buffer) bool { return b.Queue == name }) {
		st.FormerBuffers = append(st.FormerBuffers, &buffer{URIs: s.source.storedURIs(), Queue: name})
	}
}

// retireFormerBuffers retires the former buffers. It skips those that have failed before, unless retryFailed is set.
func (s *shovel) retireFormerBuffers(ctx context.Context, h bridge.Host, st *state, retryFailed bool) error {
	for _, b := range slices.Clone(st.FormerBuffers) {
		if !b.FirstFailedAt.IsZero() && !retryFailed {
			continue
		}
		err := s.retireBuffer(ctx, h, b, st.Buffer)
		if _, ok := errors.AsType[forwardError](err); ok || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		switch {
		case err == nil || isPermanent(err) || !b.FirstFailedAt.IsZero() && time.Since(b.FirstFailedAt) > retireTimeout:
			b.logAbandoned(h, err)
			st.FormerBuffers = slices.DeleteFunc(st.FormerBuffers, func(x *buffer) bool { return x == b })
		case b.FirstFailedAt.IsZero():
			b.FirstFailedAt = time.Now()
			b.warn(h, "cannot yet empty and delete the queue of a former src-exchange; retrying", err)
		default:
			continue
		}
		if err := st.save(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

// isPermanent reports whether a retry to retire a buffer would fail in the same way.
func isPermanent(err error) bool {
	return errors.Is(err, pump.ErrUnconditional) || pump.HasCode(err, mq.AccessRefused)
}

func (b *buffer) logAbandoned(h bridge.Host, err error) {
	if err != nil {
		b.warn(h, "left the queue of a former src-exchange; move its messages and delete it", err)
	}
}

func (b *buffer) warn(h bridge.Host, message string, err error) {
	h.Log().Warn(message, "queue", b.Queue, "uri", b.uris(), "err", safetext.Redact(err.Error()))
}

// awaitFormerBroker waits until the broker of a former buffer responds or retireTimeout has passed, and then
// returns true. It returns false if ctx ends first.
func (s *shovel) awaitFormerBroker(ctx context.Context, h bridge.Host, former []*buffer) bool {
	for pump.Sleep(ctx, min(max(time.Since(former[len(former)-1].FirstFailedAt), retireDelayMin), retireDelayMax)) {
		for _, b := range former {
			if time.Since(b.FirstFailedAt) > retireTimeout || withConn(ctx, h, s.urisOf(b), func(*client.Conn) error { return nil }) == nil {
				return true
			}
		}
	}
	return false
}

// retireBuffer retires a former buffer, or only removes its binding if the current source is the same queue.
func (s *shovel) retireBuffer(ctx context.Context, h bridge.Host, b, current *buffer) error {
	uris, sameName := s.urisOf(b), b.Queue == s.source.queue || current != nil && b.Queue == current.Queue
	sameBinding := current != nil && b.Binding == current.Binding
	sameQueue := sameName && s.sharesAddress(b)
	if sameQueue && sameBinding {
		return nil
	}
	var messages int64
	err := withConn(ctx, h, uris, func(c *client.Conn) error {
		err := lockBuffer(ctx, h, c, b.Queue)
		if err == nil && sameName && !sameQueue {
			// Addresses cannot show whether two URIs lead to the same broker. Check whether the lock is
			// visible through the current source's URIs.
			err = withConn(ctx, h, s.source.uris, func(other *client.Conn) (err error) {
				sameQueue, err = pump.IsLocked(ctx, other, b.Queue)
				return err
			})
		} else if pump.HasCode(err, mq.AccessRefused) && (sameQueue || !sameName) {
			err = nil // the user may still be allowed to unbind
		}
		if err != nil || sameQueue && sameBinding {
			return err
		}
		if err = b.unbind(ctx, c); err == nil && !sameQueue {
			messages, err = s.backlogOf(ctx, h, c, b)
		}
		return err
	})
	if pump.IsAbsent(err) {
		return nil
	}
	if err != nil || sameQueue {
		return err
	}
	if messages > 0 {
		switch err := s.drainBuffer(ctx, h, uris, b, messages); {
		case errors.Is(err, pump.ErrSource) && isPermanent(err):
			return err // a backlog that the user may not read must not block the current source
		case !errors.Is(err, bridge.ErrFinished):
			return forwardError{fmt.Errorf("cannot forward the backlog in the queue %q: %w", b.Queue, err)}
		}
	}
	return withConn(ctx, h, uris, func(c *client.Conn) error {
		err := lockAndDeleteIfEmpty(ctx, h, c, b.Queue)
		if errors.Is(err, pump.ErrUnconditional) && c.Extended() { // the buffer is a stream, which may have gained messages since they were counted
			if remaining, countErr := s.backlogOf(ctx, h, c, b); countErr != nil || remaining > 0 {
				return cmp.Or(countErr, pump.ErrNotEmpty)
			}
		}
		return err
	})
}

// backlogOf returns the number of messages in a former buffer that the shovel has yet to forward.
func (s *shovel) backlogOf(ctx context.Context, h bridge.Host, c *client.Conn, b *buffer) (int64, error) {
	reader := pump.Config{ID: s.id, Queue: b.Queue, Buffer: true, OriginalCluster: s.originalCluster}
	return countIfUnused(ctx, c, reader.PassiveDeclare(h, c))
}

// drainBuffer forwards the messages of a former buffer. They do not count towards src-delete-after.
func (s *shovel) drainBuffer(ctx context.Context, h bridge.Host, uris []uri.URI, b *buffer, messages int64) error {
	ends, err := s.connect(ctx, h, pump.Endpoint{URIs: uris})
	if err != nil {
		return err
	}
	defer ends.Close()
	cfg := s.pumpConfig(h, ends)
	cfg.Queue, cfg.Buffer, cfg.Args, cfg.Limit, cfg.UntilEmpty = b.Queue, true, nil, messages, true
	if cfg.DedupKey != b.DedupKey {
		cfg.DedupKey = "" // the key's values need not be unique in a former source
	}
	defer h.Report(func(p *bridge.Progress) { p.Running, p.Remaining = false, -1 })
	return pump.Run(ctx, h, ends, cfg)
}

// urisOf returns the URIs of a former buffer. It adds the current source's URIs that have the same address,
// because the former password may no longer be valid.
func (s *shovel) urisOf(b *buffer) []uri.URI {
	return append(b.uris(), s.matchingSourceURIs(b)...)
}

func (s *shovel) sharesAddress(b *buffer) bool { return len(s.matchingSourceURIs(b)) > 0 }

// matchingSourceURIs returns the current source's URIs that match the address and vhost of one of b's URIs.
func (s *shovel) matchingSourceURIs(b *buffer) []uri.URI {
	former := b.uris()
	return slices.DeleteFunc(slices.Clone(s.source.uris), func(u uri.URI) bool {
		return u.IsAMQP10() || !slices.ContainsFunc(former, func(f uri.URI) bool { return f.Address() == u.Address() && f.VHost() == u.VHost() })
	})
}

// withConn calls f with a new connection.
func withConn(ctx context.Context, h bridge.Host, uris []uri.URI, f func(*client.Conn) error) error {
	c, _, err := h.Dial(ctx, uris)
	if err != nil {
		return errors.New("cannot connect: " + err.Error()) // not wrapped, so that isPermanent does not match a refused login
	}
	defer c.Close()
	return f(c)
}

// lockBuffer takes the lock of a buffer, and then confirms that this node still hosts the link. A later host does
// not bind the buffer before c has closed.
func lockBuffer(ctx context.Context, h bridge.Host, c *client.Conn, queue string) error {
	if err := pump.Lock(ctx, c, queue); err != nil {
		return err
	}
	return h.Save(ctx, h.State())
}

func lockAndDeleteIfEmpty(ctx context.Context, h bridge.Host, c *client.Conn, queue string) error {
	if err := lockBuffer(ctx, h, c, queue); err != nil {
		return err
	}
	return pump.DeleteEmpty(ctx, c, queue)
}

func (b *buffer) unbind(ctx context.Context, c *client.Conn) error {
	if b.Binding.Exchange == "" { // see inheritBuffer
		return nil
	}
	_, err := pump.Change(ctx, c, mq.QueueUnbind{Queue: b.Queue, Exchange: b.Binding.Exchange, RoutingKey: b.Binding.Key})
	if pump.IsAbsent(err) {
		return nil
	}
	return err
}

// CleanupLink returns the link that cleans up after a deleted shovel, or nil if its record names no buffer.
func CleanupLink(record *meta.Link) *bridge.Link {
	st, err := decodeState([]byte(record.State))
	if err != nil || len(st.FormerBuffers) == 0 {
		return nil
	}
	return &bridge.Link{User: st.User, Remove: func(ctx context.Context, h bridge.Host) error { return removeBuffers(ctx, h, st.FormerBuffers) }}
}

// removeBuffers unbinds the buffers of a deleted shovel, and deletes those that are empty.
func removeBuffers(ctx context.Context, h bridge.Host, buffers []*buffer) (errs error) {
	for _, b := range slices.Backward(buffers) { // the latest buffer's broker is the likeliest to respond
		err := withConn(ctx, h, b.uris(), func(c *client.Conn) error {
			lockErr := lockBuffer(ctx, h, c, b.Queue)
			if lockErr != nil && !pump.HasCode(lockErr, mq.AccessRefused) {
				return lockErr
			}
			if err := b.unbind(ctx, c); err != nil {
				return err
			}
			return pump.DeleteEmpty(ctx, c, b.Queue)
		})
		if isPermanent(err) || errors.Is(err, pump.ErrNotEmpty) {
			b.logAbandoned(h, err)
		} else if err != nil {
			errs = errors.Join(errs, fmt.Errorf("the queue %q at %v: %w", b.Queue, b.uris(), err))
		}
	}
	return errs
}
