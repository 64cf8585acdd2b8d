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
	// captureTimeout is how long the leader of a group may take to capture it: an election,
	// and what is in its memory has to go to disk.
	captureTimeout = 2 * time.Minute
	// keepAliveInterval is how often the nodes hear that their captures are needed.
	keepAliveInterval = idleTimeout / 6
	// reconnectTimeout is how long a node may be out of reach, and reconnectDelay how soon it is asked again.
	reconnectTimeout = idleTimeout / 2
	reconnectDelay   = 200 * time.Millisecond
)

// Reader reads what was in the queues of some groups.
type Reader struct {
	peers    *peer.Peers
	captures []captureRef
	view     *meta.View // says whose capture of a queue counts
	stop     context.CancelFunc
	wg       sync.WaitGroup
}

// captureRef is where a capture is.
type captureRef struct {
	group  mq.GroupID
	node   mq.NodeID
	number uint64
}

// Metadata is what a backup asks of its node's replica of the metadata.
type Metadata interface {
	// Located returns a View that has the end of every move that a group has acted on.
	Located(ctx context.Context) (meta.Current, error)
	// Seen returns once every live node has applied an index.
	Seen(ctx context.Context, index uint64) error
}

// Open has the leaders of all groups capture them, at about the same time. The Reader is to be
// closed.
//
// A queue that moves meanwhile may be in the captures of both its groups, or in neither. So the
// groups are captured again until no move has ended between a View from before and one from after.
// Then each queue was whole in the group that the later View names.
func Open(ctx context.Context, peers *peer.Peers, m Metadata) (*Reader, error) {
	before, err := m.Located(ctx)
	if err != nil {
		return nil, err
	}
	if before.View().Level() < meta.LevelBackups {
		return nil, mq.Errorf(mq.PreconditionFailed, "backups are unavailable until all nodes are upgraded")
	}
	for {
		// Leaders of older builds capture the queues that their own View gives them.
		if err := m.Seen(ctx, before.View().Index()); err != nil {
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
		if r.Close(ctx); err != nil {
			return nil, err
		}
		before = after
	}
}

// anyRelocated reports whether a queue has gone to another group since a View.
func anyRelocated(since, now *meta.View) bool {
	for q := range now.AllQueues() {
		if q.Arrived > since.Index() {
			return true
		}
	}
	return false
}

// captureAll has each group captured once.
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

// keepAlive tells the nodes that their captures are needed, until Close.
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
			_, _ = r.sendControl(ctx, c, opKeepAlive) // whoever reads on hears what is wrong
		}
	}
}

func (r *Reader) sendControl(ctx context.Context, c captureRef, kind byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, keepAliveInterval)
	defer cancel()
	return r.peers.Ask(ctx, c.node, peer.CallBackup, fields.AppendUint([]byte{kind}, c.number))
}

// Close lets the nodes forget the captures.
func (r *Reader) Close(ctx context.Context) {
	r.stop()
	r.wg.Wait()
	for _, c := range r.captures {
		if c.node != "" {
			_, _ = r.sendControl(context.WithoutCancel(ctx), c, opRelease) // or it does so by itself
		}
	}
}

// position is where a capture is read.
type position struct {
	queue mq.QueueID
	seq   mq.Seq
}

// Each calls f with every message of the queues, by group, queue and position, until f answers an error.
// What f gets is its own.
func (r *Reader) Each(ctx context.Context, f func(mq.QueueID, *mq.Stored) error) error {
	for _, c := range r.captures {
		if c.group.Streams() {
			continue
		}
		own := func(id mq.QueueID, m *mq.Stored) error {
			if q := r.view.QueueByID(id); q != nil && q.Group != c.group {
				return nil // a copy of a queue that lives in another group
			}
			return f(id, m)
		}
		at, lastProgress := position{}, time.Now()
		for {
			response, err := r.fetchPage(ctx, c, at)
			if err == nil && len(response) == 0 {
				break
			}
			before := at
			if err == nil {
				err = r.readPage(ctx, c.node, response, &at, own)
			}
			if at != before {
				lastProgress = time.Now()
			}
			if err = r.backOff(ctx, err, lastProgress); err != nil {
				return fmt.Errorf("group %d: %w", c.group, err)
			}
		}
	}
	return ctx.Err()
}

// connectionError says that a connection between two nodes was lost: what was asked may be asked again.
type connectionError struct{ error }

// backOff waits a little after an connectionError, if that is worth it, and returns any other error.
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

// fetchPage asks for the messages from a place on.
func (r *Reader) fetchPage(ctx context.Context, c captureRef, at position) ([]byte, error) {
	request := fields.AppendUint([]byte{opPage}, c.number)
	request = fields.AppendUint(fields.AppendUint(request, uint64(at.queue)), uint64(at.seq))
	b, err := r.peers.Ask(ctx, c.node, peer.CallBackup, request)
	return b, classifyError(err)
}

// classifyError is an error of asking another node: what it says itself, or that it was lost.
func classifyError(err error) error {
	if remote := (*mq.Error)(nil); err == nil || errors.As(err, &remote) {
		return err
	}
	return connectionError{err}
}

// readPage hands on the messages of an answer, and moves at behind each.
func (r *Reader) readPage(ctx context.Context, from mq.NodeID, response []byte, at *position, f func(mq.QueueID, *mq.Stored) error) error {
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
		*at = position{q, m.Seq + 1}
	}
	return nil
}
