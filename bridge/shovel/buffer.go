package shovel

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/mq"
)

// BufferPrefix begins the names of the queues through which shovels read exchanges.
const BufferPrefix = "shovel: "

// rebindInterval is how soon a shovel binds to an exchange that was deleted and declared again.
const rebindInterval = 2 * time.Second

// buffer is the durable queue through which a shovel reads an exchange. It collects messages while the shovel
// is down. The shovel's state lists a buffer from before it is bound until it has been retired (unbound,
// drained and deleted).
type buffer struct {
	URIs          []any     `json:"uris"` // as in the definition, with their passwords
	Queue         string    `json:"queue"`
	Binding       binding   `json:"binding"`
	FirstFailedAt time.Time `json:"failed,omitzero"` // when retiring it first failed
	// DedupKey is the shovel's dedup-key, if that was set before any message in the queue arrived. The method
	// equal ignores it.
	DedupKey string `json:"dedup_key,omitempty"`
}

type binding struct {
	Exchange string `json:"exchange"`
	Key      string `json:"key"`
}

func (b *buffer) equal(other *buffer) bool {
	if b == nil || other == nil {
		return b == other
	}
	return b.Queue == other.Queue && b.Binding == other.Binding && slices.Equal(b.URIs, other.URIs)
}

func (b *buffer) uris() []uri.URI {
	uris, _ := uri.ParseList(b.URIs) // they come from a valid definition
	return uris
}

func (b *buffer) bindOp() mq.Op {
	return mq.QueueBind{Queue: b.Queue, Exchange: b.Binding.Exchange, RoutingKey: b.Binding.Key}
}

// buffer returns the buffer of the definition, or nil if the source is a queue.
func (s *shovel) buffer(h bridge.Host) *buffer {
	e := &s.source
	if e.exchange == nil {
		return nil
	}
	b := &buffer{URIs: e.storedURIs(), Queue: s.bufferName(h), Binding: binding{Exchange: *e.exchange}, DedupKey: s.dedupKey}
	if e.key != nil {
		b.Binding.Key = *e.key
	}
	return b
}

// storedURIs returns the URIs to record in the shovel's state: the first one, and as many others as fit into
// a budget that leaves space for former buffers.
func (e *end) storedURIs() []any {
	budget := 1000
	for i, text := range e.uriTexts {
		if budget -= len(text.(string)); budget < 0 {
			return e.uriTexts[:max(i, 1)]
		}
	}
	return e.uriTexts
}

// bufferName returns the name of the buffer. The hash in the name separates the shovels of different clusters
// and vhosts, and does not change when the cluster is renamed. For a local source the hash omits the
// cluster's ID, so that a shovel finds its queue after both were restored into a new cluster.
func (s *shovel) bufferName(h bridge.Host) string {
	var cluster string
	if slices.ContainsFunc(s.source.uris, func(u uri.URI) bool { return !u.IsLocal() }) {
		view, _ := h.View()
		cluster = cmp.Or(s.originalCluster, view.OriginID())
	}
	return BufferName(cluster, s.id.VHost, s.id.Name)
}

// BufferName returns the name of the queue through which a shovel reads an exchange. cluster is "" for a local source.
func BufferName(cluster, vhost, name string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cluster, vhost, name))
	return fmt.Sprintf("%s%.50s %x", BufferPrefix, name, sum[:8])
}

// bindBuffer records, declares and binds the buffer of the definition, if it has one. It does so before
// the shovel connects to its destination, which may be down.
func (s *shovel) bindBuffer(ctx context.Context, h bridge.Host, st *state) error {
	b := s.buffer(h)
	if b == nil {
		return s.recordBuffer(ctx, h, st, nil)
	}
	c, _, err := h.Dial(ctx, s.source.uris)
	if err != nil {
		return fmt.Errorf("cannot connect to the source: %w", err)
	}
	defer c.Close()
	if !b.equal(st.Buffer) {
		// Wait for the lock to be free. A delayed unbind or delete from an earlier clean-up could otherwise
		// undo the binding.
		if locked, err := pump.IsLocked(ctx, c, b.Queue); locked {
			return fmt.Errorf("a former connection still uses the queue %q", b.Queue)
		} else if err != nil && !pump.HasCode(err, mq.AccessRefused) {
			return fmt.Errorf("cannot inspect the queue of src-exchange: %w", err)
		}
	}
	if b.DedupKey != "" && !st.wasFilledWithDedupKey(b) {
		if _, err := pump.Change(ctx, c, mq.QueueDeclare{Name: b.Queue, Passive: true}); err == nil {
			b.DedupKey = "" // see forwardUnkeyed
		} else if !pump.IsAbsent(err) {
			return fmt.Errorf("cannot inspect the queue of src-exchange: %w", err)
		}
	}
	if err := s.recordBuffer(ctx, h, st, b); err != nil {
		return err
	}
	if _, err = pump.EnsureQueue(ctx, c, b.Queue, s.source.queueArgs); err == nil {
		_, err = pump.Change(ctx, c, b.bindOp())
	}
	if err != nil {
		return fmt.Errorf("cannot bind a queue to src-exchange: %w", err)
	}
	return nil
}

// recordBuffer saves b as the shovel's current buffer. The buffer that it replaces becomes a former buffer.
func (s *shovel) recordBuffer(ctx context.Context, h bridge.Host, st *state, b *buffer) error {
	if b.equal(st.Buffer) && (b == nil || b.DedupKey == st.Buffer.DedupKey) && (st.User == s.user || b == nil && len(st.FormerBuffers) == 0) {
		return nil
	}
	st.setBuffer(b)
	st.User = s.user
	return st.save(ctx, h)
}

// rebindPeriodically binds the buffer again periodically until ctx ends, because a peer does not announce the deletion
// of an exchange. It uses a separate connection, because the pump stops reading from its own while the
// destination is slow.
func (s *shovel) rebindPeriodically(ctx context.Context, h bridge.Host, b *buffer) {
	connCtx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // permits an orderly close
	defer cancel()
	for pump.Sleep(ctx, rebindInterval) {
		abort := context.AfterFunc(ctx, cancel)
		c, _, err := h.Dial(connCtx, s.source.uris)
		abort()
		if err == nil {
			repeatOp(ctx, c, b.bindOp())
			c.Close()
		}
	}
}

// repeatOp applies an operation periodically, until ctx ends or the connection fails.
func repeatOp(ctx context.Context, c *client.Conn, op mq.Op) {
	for ctx.Err() == nil {
		ch, err := c.Channel(ctx)
		if err != nil {
			return
		}
		for more := true; more; more = pump.Sleep(ctx, rebindInterval) && err == nil {
			_, err = ch.Change(ctx, op) // a refusal closes the channel
		}
	}
}

// countIfUnused returns the number of messages in the buffer. It fails while a former connection consumes from
// the buffer, because the count excludes that connection's messages until the source has requeued them.
func countIfUnused(ctx context.Context, c *client.Conn, declare mq.QueueDeclare) (messages int64, _ error) {
	reply, err := pump.Change(ctx, c, declare)
	if err != nil {
		return 0, fmt.Errorf("cannot inspect the queue of src-exchange: %w", err)
	}
	if reply.Consumers > 0 {
		return 0, errors.New("the queue of src-exchange still has a consumer, such as a former connection of this shovel")
	}
	return int64(reply.Messages), nil
}
