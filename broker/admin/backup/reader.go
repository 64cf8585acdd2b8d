package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// captureTimeout is how long a leader may take to capture its group. It allows for an election and for
	// writing memory to disk.
	captureTimeout = 2 * time.Minute
	// keepAliveInterval is how often a Reader renews its captures.
	keepAliveInterval = idleTimeout / 6
	// reconnectTimeout is how long a node may be unreachable, and reconnectDelay the delay between attempts.
	reconnectTimeout = idleTimeout / 2
	reconnectDelay   = 200 * time.Millisecond
)

// Reader reads the captures of all groups.
type Reader struct {
	peers    *peer.Peers
	captures []captureRef
	view     *meta.View // selects the group whose capture of a queue is used
	stop     context.CancelFunc
	wg       sync.WaitGroup
}

type captureRef struct {
	group  mq.GroupID
	node   mq.NodeID
	number uint64
}

// Metadata is the interface to this node's metadata replica.
type Metadata interface {
	// Located returns a View that contains the end of every relocation that a group has acted on.
	Located(ctx context.Context) (meta.Current, error)
	// AwaitVisible returns once every live node has applied an index.
	AwaitVisible(ctx context.Context, index uint64) error
}

// Open asks the leaders of all groups to capture their groups at about the same time. The caller must close
// the Reader.
//
// A queue that is relocated meanwhile may be in the captures of both its groups, or in neither. Open
// therefore compares a View from before the captures with one from after, and repeats the captures until no
// relocation has ended in between. Each queue is then complete in the group that the later View names.
func Open(ctx context.Context, peers *peer.Peers, m Metadata) (*Reader, error) {
	before, err := m.Located(ctx)
	if err != nil {
		return nil, err
	}
	if before.View().Level() < meta.LevelBackups {
		return nil, mq.Errorf(mq.PreconditionFailed, "backups are unavailable until all nodes are upgraded")
	}
	for {
		// Leaders of older builds select the queues to capture by their own View.
		if err := m.AwaitVisible(ctx, before.View().Index()); err != nil {
			return nil, err
		}
		r, err := captureAll(ctx, peers, before)
		if err != nil {
			return nil, err
		}
		after, err := m.Located(ctx)
		if err == nil && !anyRelocated(before.View(), after.View()) {
			r.view = after.View()
			return r, nil
		}
		r.Close(ctx)
		if err != nil {
			return nil, err
		}
		before = after
	}
}

// anyRelocated reports whether a queue has moved to another group since a View.
func anyRelocated(since, latest *meta.View) bool {
	for q := range latest.AllQueues() {
		if q.Arrived > since.Index() {
			return true
		}
	}
	return false
}

func captureAll(ctx context.Context, peers *peer.Peers, c meta.Current) (*Reader, error) {
	groups := c.View().Groups()
	captureCtx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	r := &Reader{peers: peers, captures: make([]captureRef, len(groups))}
	errs := make([]error, len(groups))
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() {
			b, err := peers.CallLeader(captureCtx, peer.CallBackup, g.ID, []byte{opCapture})
			p := fields.Read(b)
			if err == nil {
				r.captures[i] = captureRef{g.ID, mq.NodeID(p.Text()), p.Uint()}
				err = p.Err()
			}
			errs[i] = err
		})
	}
	wg.Wait()
	keepCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	r.stop = stop
	if err := errors.Join(errs...); err != nil {
		r.Close(ctx)
		return nil, err
	}
	r.wg.Go(func() { r.keepAlive(keepCtx) })
	return r, nil
}

func (r *Reader) keepAlive(ctx context.Context) {
	tick := time.NewTicker(keepAliveInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, c := range r.captures {
			_, _ = r.sendControl(ctx, c, opKeepAlive) // the next read reports any error
		}
	}
}

func (r *Reader) sendControl(ctx context.Context, c captureRef, kind byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, keepAliveInterval)
	defer cancel()
	return r.peers.Call(ctx, c.node, peer.CallBackup, fields.AppendUint([]byte{kind}, c.number))
}

// Close releases the captures.
func (r *Reader) Close(ctx context.Context) {
	r.stop()
	r.wg.Wait()
	for _, c := range r.captures {
		if c.node != "" {
			_, _ = r.sendControl(context.WithoutCancel(ctx), c, opRelease) // on failure, the capture expires
		}
	}
}

type position struct {
	queue mq.QueueID
	seq   mq.Seq
}

// Each calls f with every queued message, ordered by group, queue and position, until f returns an error. f
// may retain the message.
func (r *Reader) Each(ctx context.Context, f func(mq.QueueID, *mq.Stored) error) error {
	for _, c := range r.captures {
		if c.group.Streams() {
			continue
		}
		yieldIfInGroup := func(id mq.QueueID, m *mq.Stored) error {
			if q := r.view.QueueByID(id); q != nil && q.Group != c.group {
				return nil // a copy of a queue that lives in another group
			}
			return f(id, m)
		}
		pos, lastProgress := position{}, time.Now()
		for {
			response, err := r.fetchPage(ctx, c, pos)
			if err == nil && len(response) == 0 {
				break
			}
			prevPos := pos
			if err == nil {
				err = r.readPage(ctx, c.node, response, &pos, yieldIfInGroup)
			}
			if pos != prevPos {
				lastProgress = time.Now()
			}
			if err = r.backOff(ctx, err, lastProgress); err != nil {
				return fmt.Errorf("group %d: %w", c.group, err)
			}
		}
	}
	return ctx.Err()
}

// connectionError wraps the loss of a connection. The request may be retried.
type connectionError struct{ error }

// backOff waits before a retry if err is a connectionError and reconnectTimeout has not passed. Otherwise it
// returns err.
func (r *Reader) backOff(ctx context.Context, err error, lastProgress time.Time) error {
	if _, ok := errors.AsType[connectionError](err); !ok || time.Since(lastProgress) > reconnectTimeout {
		return err
	}
	timer := time.NewTimer(reconnectDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (r *Reader) fetchPage(ctx context.Context, c captureRef, pos position) ([]byte, error) {
	request := fields.AppendUint([]byte{opPage}, c.number)
	request = fields.AppendUint(fields.AppendUint(request, uint64(pos.queue)), uint64(pos.seq))
	b, err := r.peers.Call(ctx, c.node, peer.CallBackup, request)
	return b, classifyError(err)
}

// classifyError wraps err in a connectionError unless the remote node returned it.
func classifyError(err error) error {
	if remote := (*mq.Error)(nil); err == nil || errors.As(err, &remote) {
		return err
	}
	return connectionError{err}
}

// readPage calls f with each message of a response, and advances pos past it.
func (r *Reader) readPage(ctx context.Context, from mq.NodeID, response []byte, pos *position, f func(mq.QueueID, *mq.Stored) error) error {
	for p := fields.Read(response); p.More(); {
		q := mq.QueueID(p.Uint())
		m, rest, ok := mq.ParseStored(p.Rest())
		if !ok {
			return peer.ErrFrame
		}
		p.Skip(rest)
		if p.Byte() == peer.GotLent {
			body := peer.ReadBody(from, &p)
			if body == nil {
				return peer.ErrFrame
			}
			var err error
			if m.Content, err = r.peers.Fetch(ctx, body); err != nil {
				return connectionError{err}
			}
		} else if m.Content, ok = mq.ParseContent(p.Bytes()); !ok || p.Err() != nil {
			return peer.ErrFrame
		}
		if err := f(q, &m); err != nil {
			return err
		}
		*pos = position{q, m.Seq + 1}
	}
	return nil
}
