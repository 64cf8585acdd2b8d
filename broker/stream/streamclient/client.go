package streamclient

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/outbox/alarm"
	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/chunk/convert"
)

// Replicas returns this node's replica of a stream group, or nil.
type Replicas func(mq.GroupID) *streamlog.Replica

// Options holds the dependencies of a Client.
type Options struct {
	Peers    *peer.Peers
	Meta     *metadata.Replica
	Outboxes *outbox.Set
	Alarms   *alarm.Table
	Replicas Replicas
	Pacer    *Pacer
	Account  *budget.Account // for the buffers of cursors; nil is unlimited
	Log      *slog.Logger
}

// Client opens streams. It is safe for concurrent use, and has no goroutine while none is read.
type Client struct {
	Options
	Unpacker    *convert.Unpacker // for all readers of this node
	server      server
	idleReaders idleReaders
	cursorCount atomic.Int64 // len(cursors)

	claimSalt    uint64        // random; the first half of each claim's key, and the base of mq.Sender.Run
	claimCounter atomic.Uint64 // the second half of each claim's key

	mu             sync.Mutex
	openStreams    map[mq.QueueID]*sharedStream
	reads          map[mq.QueueID]*readCounters
	cursors        map[*cursor]struct{}
	readSemaphores map[mq.NodeID]chan struct{} // limit the large reads from each node
}

// sharedStream is the state that the handles and cursors of one stream have in common.
type sharedStream struct {
	queue       *meta.Queue
	lifetime    context.Context // cancelled when the stream is deleted or no longer used
	endLifetime context.CancelFunc
	refCount    int // guarded by Client.mu
	extentCache extentCache
	reads       *readCounters
}

// New returns a Client without open streams.
func New(o Options) *Client {
	c := &Client{Options: o, openStreams: map[mq.QueueID]*sharedStream{}, cursors: map[*cursor]struct{}{}, readSemaphores: map[mq.NodeID]chan struct{}{}}
	c.Unpacker, c.claimSalt = convert.NewUnpacker(), rand.Uint64()
	c.idleReaders.evictions, c.reads = map[*time.Timer]time.Time{}, map[mq.QueueID]*readCounters{}
	c.server.init(o.Replicas, o.Account, o.Log)
	return c
}

// Open opens a stream for an operator, without checking permissions.
func (c *Client) Open(q *meta.Queue) mq.Stream { return c.OpenFor(q, User{}) }

// OpenFor opens a stream for a session.
func (c *Client) OpenFor(q *meta.Queue, u User) *Stream {
	s := &Stream{client: c, sharedStream: c.acquireStream(q), user: u}
	s.ctx, s.cancel = context.WithCancel(s.lifetime)
	return s
}

func (c *Client) acquireStream(q *meta.Queue) *sharedStream {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.openStreams[q.ID]
	if s == nil || s.lifetime.Err() != nil { // a deleted stream can be restored while its old handles are still open
		if c.reads[q.ID] == nil {
			c.reads[q.ID] = &readCounters{}
		}
		s = &sharedStream{queue: q, reads: c.reads[q.ID]}
		s.lifetime, s.endLifetime = context.WithCancel(context.Background())
		c.openStreams[q.ID] = s
	}
	s.refCount++
	if v := c.Meta.View(); v.QueueByID(q.ID) == nil && q.ExistsSince() <= v.Index() { // Deleted may have run already
		s.endLifetime()
	}
	return s
}

func (c *Client) releaseStream(s *sharedStream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.refCount--
	if s.refCount > 0 {
		return
	}

	s.endLifetime()
	if c.openStreams[s.queue.ID] == s {
		delete(c.openStreams, s.queue.ID)
	}
}

// Deleted ends the handles and cursors of a deleted queue. It does not block.
func (c *Client) Deleted(id mq.QueueID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.openStreams[id]; s != nil {
		s.endLifetime()
	}
	delete(c.reads, id)
}

func (s *sharedStream) notFound() error { return errNoStream(s.queue.VHost, s.queue.Name) }

func errNoStream(vhost, name string) error {
	return mq.Errorf(mq.NotFound, "no stream '%s' in vhost '%s'", name, vhost)
}

// Lookup returns the record of a stream. It checks with the metadata leader before it returns a NotFound
// error.
func (c *Client) Lookup(ctx context.Context, vhost, name string) (*meta.Queue, error) {
	if q := c.Meta.View().Queue(vhost, name); q != nil && q.Group.Streams() {
		return q, nil
	}
	current, err := c.Meta.Current(ctx)
	if err != nil {
		return nil, err
	}
	if q := current.View().Queue(vhost, name); q != nil && q.Group.Streams() {
		return q, nil
	}
	return nil, errNoStream(vhost, name)
}

// ReplicaNames returns the names of the nodes that have a replicated queue or a stream, the leader first.
func (c *Client) ReplicaNames(q *meta.Queue) (names []string) {
	v := c.Meta.View()
	leader, _ := c.Peers.Leader(q.Group)
	for _, id := range c.replicasOf(q.Group) {
		if n := v.NodeByID(id); n != nil && id == leader.Node {
			names = slices.Insert(names, 0, n.Name)
		} else if n != nil {
			names = append(names, n.Name)
		}
	}
	return names
}

// replicasOf returns the nodes of a group. The caller must not change the result.
func (c *Client) replicasOf(id mq.GroupID) []mq.NodeID {
	if g := c.Meta.View().Group(id); g != nil {
		return g.Replicas
	}
	return nil
}

// ReaderInfo describes a cursor.
type ReaderInfo struct {
	Queue  mq.QueueID
	Conn   uint64 // 0 for an operator
	Name   string
	Offset uint64 // the next offset to be read
}

// Readers lists this node's cursors.
func (c *Client) Readers() []ReaderInfo {
	c.mu.Lock()
	readers := make([]ReaderInfo, 0, len(c.cursors))
	for r := range c.cursors {
		readers = append(readers, ReaderInfo{Queue: r.queue.ID, Conn: r.conn, Name: r.spec.Name, Offset: r.nextOffset.Load()})
	}
	c.mu.Unlock()
	slices.SortFunc(readers, func(a, b ReaderInfo) int {
		return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Conn, b.Conn), cmp.Compare(a.Name, b.Name))
	})
	return readers
}
