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
	// captureWait is how long the leader of a group may take to capture it: an election,
	// and what is in its memory has to go to disk.
	captureWait = 2 * time.Minute
	// keepEvery is how often the nodes hear that their captures are needed.
	keepEvery = idleMax / 6
	// lostWait is how long a node may be out of reach, and lostRetry how soon it is asked again.
	lostWait  = idleMax / 2
	lostRetry = 200 * time.Millisecond
)

// Reader reads what was in the queues of some groups.
type Reader struct {
	peers *peer.Peers
	all   []captured
	homes *meta.View // says whose capture of a queue counts
	stop  context.CancelFunc
	kept  sync.WaitGroup
}

// captured is where a capture is.
type captured struct {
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
		if err == nil && !regrouped(before.View(), after.View()) {
			r.homes = after.View()
			return r, nil
		}
		if r.Close(ctx); err != nil {
			return nil, err
		}
		before = after
	}
}

// regrouped reports whether a queue has gone to another group since a View.
func regrouped(since, now *meta.View) bool {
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
	wait, cancel := context.WithTimeout(ctx, captureWait)
	defer cancel()
	r := &Reader{peers: peers, all: make([]captured, len(groups))}
	errs := make([]error, len(groups))
	var asking sync.WaitGroup
	for i, g := range groups {
		asking.Go(func() {
			b, err := peers.CallLeader(wait, peer.CallBackup, g.ID, []byte{askCapture})
			p := fields.Read(b)
			if err == nil {
				r.all[i] = captured{g.ID, mq.NodeID(p.Text()), p.Uint()}
				err = p.Err()
			}
			errs[i] = err
		})
	}
	asking.Wait()
	keeping, stop := context.WithCancel(context.WithoutCancel(ctx))
	r.stop = stop
	if err := errors.Join(errs...); err != nil {
		r.Close(ctx)
		return nil, err
	}
	r.kept.Go(func() { r.keep(keeping) })
	return r, nil
}

// keep tells the nodes that their captures are needed, until Close.
func (r *Reader) keep(ctx context.Context) {
	tick := time.NewTicker(keepEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, c := range r.all {
			_, _ = r.tell(ctx, c, askKeep) // whoever reads on hears what is wrong
		}
	}
}

func (r *Reader) tell(ctx context.Context, c captured, kind byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, keepEvery)
	defer cancel()
	return r.peers.Ask(ctx, c.node, peer.CallBackup, fields.AppendUint([]byte{kind}, c.number))
}

// Close lets the nodes forget the captures.
func (r *Reader) Close(ctx context.Context) {
	r.stop()
	r.kept.Wait()
	for _, c := range r.all {
		if c.node != "" {
			_, _ = r.tell(context.WithoutCancel(ctx), c, askRelease) // or it does so by itself
		}
	}
}

// place is where a capture is read.
type place struct {
	queue mq.QueueID
	seq   mq.Seq
}

// Each calls f with every message of the queues, by group, queue and position, until f answers an error.
// What f gets is its own.
func (r *Reader) Each(ctx context.Context, f func(mq.QueueID, *mq.Stored) error) error {
	for _, c := range r.all {
		if c.group.Streams() {
			continue
		}
		own := func(id mq.QueueID, m *mq.Stored) error {
			if q := r.homes.QueueByID(id); q != nil && q.Group != c.group {
				return nil // a copy of a queue that lives in another group
			}
			return f(id, m)
		}
		at, heard := place{}, time.Now()
		for {
			answer, err := r.page(ctx, c, at)
			if err == nil && len(answer) == 0 {
				break
			}
			before := at
			if err == nil {
				err = r.read(ctx, c.node, answer, &at, own)
			}
			if at != before {
				heard = time.Now()
			}
			if err = r.lost(ctx, err, heard); err != nil {
				return fmt.Errorf("group %d: %w", c.group, err)
			}
		}
	}
	return ctx.Err()
}

// errLost says that a connection between two nodes was lost: what was asked may be asked again.
type errLost struct{ error }

// lost waits a little after an errLost, if that is worth it, and returns any other error.
func (r *Reader) lost(ctx context.Context, err error, heard time.Time) error {
	if _, is := errors.AsType[errLost](err); !is || time.Since(heard) > lostWait {
		return err
	}
	again := time.NewTimer(lostRetry)
	defer again.Stop()
	select {
	case <-again.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// page asks for the messages from a place on.
func (r *Reader) page(ctx context.Context, c captured, at place) ([]byte, error) {
	ask := fields.AppendUint([]byte{askPage}, c.number)
	ask = fields.AppendUint(fields.AppendUint(ask, uint64(at.queue)), uint64(at.seq))
	b, err := r.peers.Ask(ctx, c.node, peer.CallBackup, ask)
	return b, orLost(err)
}

// orLost is an error of asking another node: what it says itself, or that it was lost.
func orLost(err error) error {
	if told := (*mq.Error)(nil); err == nil || errors.As(err, &told) {
		return err
	}
	return errLost{err}
}

// read hands on the messages of an answer, and moves at behind each.
func (r *Reader) read(ctx context.Context, from mq.NodeID, answer []byte, at *place, f func(mq.QueueID, *mq.Stored) error) error {
	for p := fields.Read(answer); p.More(); {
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
				return errLost{err}
			}
		} else if m.Content, ok = mq.ParseContent(p.Bytes()); !ok || p.Err() != nil {
			return peer.ErrFrame
		}
		if err := f(q, &m); err != nil {
			return err
		}
		*at = place{q, m.Seq + 1}
	}
	return nil
}
