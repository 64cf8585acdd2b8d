package session

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// registry holds a node's open sessions, counts them for limits, and deletes the exclusive queues
// that closed sessions leave behind.
type registry struct {
	peers       *peer.Peers
	meta        *metadata.Replica
	slog        *slog.Logger
	incarnation atomic.Uint64 // the latest one whose Home.Begin has finished

	mu       sync.RWMutex
	byConn   map[uint64]*Session
	counts   map[scope]int64 // of the sessions in byConn
	lastConn uint64
	closed   bool
}

// add gives a session its connection number and registers it.
func (r *registry) add(s *Session, user mq.User) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return mq.Errorf(mq.ConnectionForced, "broker forced connection closure with reason 'shutdown'")
	}
	if err := r.checkServing(); err != nil { // a later change of the role waits for mu, and finds the session
		return err
	}
	r.lastConn++
	s.start(r.lastConn, user)
	// The vhost or the user may have been deleted since they were checked. A later deletion
	// waits for mu, and finds the session.
	v := r.meta.View()
	if v.VHost(s.vhost) == nil || user.Rights == nil && v.UserDeletedSince(user.Name, cmp.Or(user.Index, v.Index())) {
		return mq.Errorf(mq.NotAllowed, "access to vhost '%s' refused for user '%s'", s.vhost, user.Name)
	}
	s.traced.Store(v.Tracing(s.vhost))
	r.byConn[s.conn] = s
	r.addCountLocked(s, false, 1)
	return nil
}

func (r *registry) remove(s *Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byConn[s.conn] == s {
		delete(r.byConn, s.conn)
		r.addCountLocked(s, false, -1)
		r.addCountLocked(s, true, -s.channels)
	}
}

func (r *registry) addChannels(s *Session, n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byConn[s.conn] == s {
		s.channels += n
		r.addCountLocked(s, true, n)
	}
}

func (r *registry) get(conn uint64) *Session {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.byConn[conn]
}

func (r *registry) size() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return uint64(len(r.byConn))
}

// forEach calls visit for every session, with mu held for reading.
func (r *registry) forEach(visit func(*Session)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, s := range r.byConn {
		visit(s)
	}
}

// closeMatching closes the connections of the sessions that match. format is RabbitMQ's error text.
func (r *registry) closeMatching(match func(*Session) bool, format, name string) {
	r.forEach(func(s *Session) {
		if match(s) {
			s.forceClose(mq.Errorf(mq.ConnectionForced, format, name))
		}
	})
}

func (r *registry) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

func (r *registry) isClosed() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.closed
}

// scope selects the connections or channels of a vhost and a user; "" matches all.
type scope struct {
	vhost, user string
	channels    bool
}

// addCountLocked adds connections or channels to every scope that selects a session.
func (r *registry) addCountLocked(s *Session, channels bool, n int64) {
	for _, vhost := range slices.Compact([]string{"", s.vhost}) {
		for _, user := range slices.Compact([]string{"", s.user}) {
			key := scope{vhost, user, channels}
			r.counts[key] += n
			if r.counts[key] == 0 {
				delete(r.counts, key)
			}
		}
	}
}

func (r *registry) count(key scope) int64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.counts[key]
}

// countTimeout is how long other nodes have to report their counts. An unresponsive node counts as zero.
const countTimeout = 500 * time.Millisecond

// countCluster returns the count over all nodes. A caller adds its own connection or channel first, so a
// limit is never exceeded. If several callers compete for the last slot, all of them may be refused.
func (r *registry) countCluster(ctx context.Context, key scope) int64 {
	var n atomic.Int64
	n.Store(r.count(key))
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for _, node := range r.peers.Peers() {
		requests.Go(func() {
			if count, err := countCall.Send(ctx, r.peers.ToNode(node), key); err == nil {
				n.Add(int64(min(count, 1<<32)))
			}
		})
	}
	requests.Wait()
	return n.Load()
}

// countCall returns a node's count of a scope.
var countCall = remote.New(peer.KindCount, (*scope).layout, fields.Uint[uint64])

func (s *scope) layout(c *fields.Codec) {
	c.Text(&s.vhost, &s.user)
	c.Bool(&s.channels)
}

func (r *registry) serveCount(req peer.Request, key scope) {
	req.OK(countCall, uint64(max(0, r.count(key))))
}

// queueCreated assigns an exclusive queue to its session. If the declare timed out and the session has
// closed, it deletes the queue.
func (r *registry) queueCreated(q *meta.Queue) {
	if !q.Exclusive || q.Owner != r.peers.IncarnationID() {
		return
	}
	if s := r.get(q.OwnerConn); s == nil || !s.addExclusive(q.ID) {
		go r.deleteOrphans([]mq.QueueID{q.ID})
	}
}

func (r *registry) queueDeleted(q *meta.Queue) {
	if s := r.get(q.OwnerConn); q.Exclusive && s != nil {
		s.removeExclusive(q.ID)
	}
}

func (r *registry) sweepOrphans() {
	local := mq.LocalGroup(r.peers.IncarnationID())
	var orphans []mq.QueueID
	r.mu.RLock()
	for q := range r.meta.View().QueuesOf(local) {
		if q.Exclusive && r.byConn[q.OwnerConn] == nil {
			orphans = append(orphans, q.ID)
		}
	}
	r.mu.RUnlock()
	if len(orphans) > 0 {
		go r.deleteOrphans(orphans)
	}
}

// deleteOrphans deletes exclusive queues that have no session. It gives up if the metadata leader does not
// respond within peer.ChangeWait; the next sweep then retries.
func (r *registry) deleteOrphans(queues []mq.QueueID) {
	if err := r.deleteQueues(context.Background(), queues); err != nil && !r.isClosed() {
		r.slog.Warn("failed to delete the exclusive queues of closed connections", "queues", len(queues), "err", err)
	}
}

// deleteQueues deletes queues in as few metadata entries as possible.
func (r *registry) deleteQueues(ctx context.Context, queues []mq.QueueID) error {
	for chunk := range slices.Chunk(queues, meta.OpsMax) {
		ops := make([]meta.Op, 0, len(chunk))
		for _, id := range chunk {
			ops = append(ops, meta.QueueDelete{IfID: id})
		}
		if _, err := r.meta.Propose(ctx, ops...); err != nil {
			return err
		}
	}
	return nil
}
