package links

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"warren/fsm/meta"
)

// supervisor keeps one task for each record that this node owns. It stops tasks by any View,
// because stopping is always safe, and starts them only by current metadata.
type supervisor struct {
	*Manager
	running map[meta.LinkID]*task
	lease   lease

	// orders are derived from set.
	orders map[meta.LinkID]order
	set    *linkSet
}

// order is what the metadata ask of this node for one link. The link's task is replaced when it changes.
type order struct {
	epoch            uint64
	gone             bool // the link is to be removed
	definition, user string
	reconnectDelay   time.Duration
}

// task carries out an order until it is stopped.
type task struct {
	order
	ctx  context.Context
	stop context.CancelFunc
	done chan struct{}
}

func (s *supervisor) step(ctx context.Context, set *linkSet) error {
	serving := s.offer() != 0
	s.read(set)
	s.stopOutdated(serving)
	if !serving {
		return s.release(ctx)
	}
	if len(s.orders) == 0 || !s.lease.isDue() && len(s.waiting()) == 0 {
		return nil
	}
	asked := time.Now()
	asking, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	c, err := s.cfg.Metadata.Current(asking)
	if err != nil {
		if asked.Sub(s.lease.renewed) < leaseTerm { // an election is no reason for a warning
			return nil
		}
		return err
	}
	s.lease.renew(ctx, asked)
	s.startWaiting(c)
	return nil
}

// read derives this node's orders from a set, and discards the status of links that have none.
func (s *supervisor) read(set *linkSet) {
	self := s.cfg.Incarnation()
	if _, live := set.view.IncarnationNode(self); !live {
		s.set, s.orders = nil, nil
	} else if set != s.set {
		s.set, s.orders = set, map[meta.LinkID]order{}
		for record := range set.view.Links() {
			if record.Owner == self {
				s.orders[record.ID] = set.orderOf(record)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.hosted, func(id meta.LinkID, st *status) bool { return s.orders[id].gone || s.orders[id].epoch != st.epoch })
}

func (s *linkSet) orderOf(record *meta.Link) order {
	l := s.links[record.ID]
	if l == nil {
		return order{epoch: record.Epoch, gone: true}
	}
	return order{epoch: record.Epoch, definition: l.Definition, user: l.User, reconnectDelay: l.ReconnectDelay}
}

// stopOutdated stops the tasks whose orders have changed, and forgets those that have stopped.
func (s *supervisor) stopOutdated(serving bool) {
	for id, t := range s.running {
		if !serving || t.order != s.orders[id] {
			t.stop()
		}
		select {
		case <-t.done:
			delete(s.running, id)
		default:
		}
	}
}

// waiting returns the links that have an order but no task, not even one that is stopping.
func (s *supervisor) waiting() (ids []meta.LinkID) {
	for id := range s.orders {
		if s.running[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s *supervisor) startWaiting(c meta.Current) {
	set := s.wanted.at(c.View())
	s.read(set)
	s.stopOutdated(true)
	for _, id := range s.waiting() {
		t := &task{order: s.orders[id], done: make(chan struct{})}
		t.ctx, t.stop = context.WithCancel(s.lease.ctx)
		r := &runner{Manager: s.Manager, id: id, order: t.order, log: s.logOf(id)}
		work := r.remove
		if t.gone {
			r.link, r.status = set.formerOf(id), &status{}
		} else {
			r.link, work = set.links[id], r.run
			r.status = s.statusOf(id, t.epoch, r.link)
		}
		s.running[id] = t
		s.tasks.Add(1)
		go s.carryOut(t, work)
	}
}

func (m *Manager) carryOut(t *task, work func(context.Context)) {
	work(t.ctx)
	<-t.ctx.Done() // a link that has ended by itself must not start again
	close(t.done)
	m.tasks.Add(-1)
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// release frees the links that have stopped, so that the leader assigns them to other nodes.
func (s *supervisor) release(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	for ids := range slices.Chunk(s.waiting(), opsMax) {
		var ops []meta.Op
		for _, id := range ids {
			ops = append(ops, meta.LinkAssign{ID: id, Epoch: s.orders[id].epoch})
		}
		if err := s.commit(ctx, ops...); err != nil && !errors.Is(err, errReassigned) {
			return err
		}
	}
	return nil
}

// handOver stops all links and frees them. If that fails, the end of the incarnation frees them.
func (s *supervisor) handOver(ctx context.Context) {
	s.stopOutdated(false)
	for _, t := range s.running {
		<-t.done
	}
	clear(s.running)
	s.read(s.wanted.at(s.cfg.Metadata.View()))
	if err := s.release(ctx); err != nil {
		s.cfg.Log.Info("failed to hand over links; other nodes take them when this node has stopped", "err", err)
	}
}
