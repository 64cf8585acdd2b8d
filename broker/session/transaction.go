package session

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/queuearg"
)

// This file is the home node's part of an atomic transaction; see fsm/queue/transaction.go. The deliveries stay
// unacknowledged until the result arrives, so a resume lists them as held, and a failed transaction leaves them
// with the client.

const (
	// atomicSettlementsMax keeps a commit operation within a frame.
	atomicSettlementsMax = 1 << 20
	// addressBytesMax bounds the distinct addresses of a transaction, which every replica keeps in memory.
	addressBytesMax = 1 << 20
	// annotationsBytesMax keeps the annotations of a transaction's rejects within that frame.
	annotationsBytesMax = 4 << 20
	// leaveCheckInterval is how often a waiting commit checks whether its client leaves. An ordinary commit ends
	// before the first check.
	leaveCheckInterval = 500 * time.Millisecond

	waitsForDestination = "a committed transaction waits for a queue that is full or unavailable"
	waitsForPublishes   = "a transaction waits for earlier messages, whose queue is unavailable"
)

var (
	errSourceDeleted = mq.NotCommitted("its queue was deleted")
	errSourceMoved   = mq.NotCommitted("its queue has moved to another group")
	errNoLeader      = mq.NotCommitted("this node cannot reach a majority of the cluster")
	errConflict      = mq.NotCommitted("one of its messages was already settled, or has left its queue")
)

// atomicCommit is the commit of one atomic transaction.
type atomicCommit struct {
	session *Session
	source  *meta.Queue // its Group is the outbox's
	outbox  *outbox.Sender
	op      queue.CommitOp
	hold    mq.HoldListener

	visibleIndex uint64 // see awaitDeclarations
	addresses    map[string]bool
	addressBytes int
	// orderedGroups holds the groups that have stored the client's earlier messages. It is nil if there are no such
	// messages.
	orderedGroups map[mq.GroupID]bool
	// consumersChecked holds the queues of length 0 that have passed checkCanFit.
	consumersChecked map[mq.QueueID]bool
}

// CommitAtomically commits a transaction entirely or not at all, and returns once its messages are in their
// queues. That wait has no time limit, but see t.ClientLeaves.
// After an error of code 406 the transaction has had no effect.
func (s *Session) CommitAtomically(ctx context.Context, t *mq.AtomicTransaction) error {
	c := &atomicCommit{session: s, hold: t.Hold, op: queue.CommitOp{ID: queue.TransactionID(rand.Uint64())}, addresses: map[string]bool{}}
	if t.FollowsPublishes {
		c.orderedGroups = map[mq.GroupID]bool{}
	}
	if err := c.addSettlements(t.Settlements); err != nil {
		return err
	}
	s.Flush() // earlier messages and settlements must not wait for this transaction
	if err := c.begin(ctx); err != nil {
		return err
	}
	if err := t.Stage(c.stage); err != nil {
		_ = c.outbox.EndTransaction(&queue.CommitOp{ID: c.op.ID, Source: c.op.Source}, outbox.Waiter{}) // if the outbox has ended, the leader rolls back
		return err
	}
	if err := c.decide(ctx); err != nil {
		return err
	}
	c.releaseDeliveries(ctx, t.Settlements)
	t.Settled()
	return c.awaitArrival(ctx, t.ClientLeaves)
}

// addSettlements fills in the messages that the transaction removes from its source.
func (c *atomicCommit) addSettlements(settlements []mq.Settlement) error {
	op, annotationsBytes := &c.op, 0
	for _, s := range settlements {
		if !s.Verdict.Removes() {
			continue
		}
		seqs := &op.Acknowledged
		if s.Verdict == mq.Discard {
			seqs = &op.Rejected
		}
		for _, h := range s.Held {
			if op.Source != 0 && op.Source != h.Queue {
				return mq.NotCommitted("it settles messages of several queues, and one of them has " + queuearg.AtomicTransactions + "; use a channel for each queue")
			}
			op.Source, *seqs = h.Queue, append(*seqs, h.Seq)
		}
		if s.Verdict == mq.Discard && len(s.Annotations) > 0 {
			annotated := slices.Sorted(slices.Values(op.Rejected[len(op.Rejected)-len(s.Held):]))
			op.Annotated = append(op.Annotated, queue.AnnotatedRejects{Seqs: annotated, Annotations: s.Annotations})
			annotationsBytes += len(s.Annotations)
		}
	}
	slices.Sort(op.Acknowledged)
	slices.Sort(op.Rejected)
	all := slices.Concat(op.Acknowledged, op.Rejected)
	slices.Sort(all)
	switch n := len(all); {
	case n > atomicSettlementsMax:
		return mq.NotCommitted("it settles too many messages; commit earlier")
	case annotationsBytes > annotationsBytesMax:
		return mq.NotCommitted("the annotations of its rejected messages are too large; commit earlier")
	case len(slices.Compact(all)) < n: // the client has received, and processed, a message twice
		return errConflict
	}
	return nil
}

// begin opens the transaction in the outbox of its source's group.
func (c *atomicCommit) begin(ctx context.Context) (err error) {
	h := c.session.home
	ctx, cancel := context.WithTimeout(ctx, peer.ResponseTimeout)
	defer cancel()
	for {
		if c.source = h.meta.View().QueueByID(c.op.Source); c.source == nil {
			return errSourceDeleted
		}
		if c.outbox, err = h.Outboxes.Open(c.source.Group); err == nil {
			err = c.outbox.BeginTransaction(ctx, c.source.ID)
		}
		if !errors.Is(err, outbox.ErrRelocated) {
			return h.peers.ClientError(ctx, c.source.Group, err)
		}
		if err := errors.Join(h.meta.AwaitNotified(ctx), ctx.Err()); err != nil { // otherwise the same outbox would refuse it again
			return h.peers.ClientError(ctx, mq.MetadataGroup, err)
		}
	}
}

// stage implements mq.StageFunc. It checks and routes a message like Publish.
func (c *atomicCommit) stage(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	s := c.session
	if !s.mayRoute() {
		if err := s.awaitRouting(ctx); errors.Is(err, metadata.ErrNoView) {
			return 0, errNoLeader
		} else if err != nil {
			return 0, err
		}
	}
	routed, err := s.route(ctx, p)
	switch {
	case err != nil:
		return 0, err
	case p.Mark != nil || isReply(p, routed.senderKeys.Keys):
		return 0, mq.NotCommitted("a direct reply or a link's message cannot be part of an atomic transaction; publish it on another channel")
	}
	if err := c.awaitTargets(ctx, routed.Targets, p); err != nil {
		return 0, err
	}
	err = c.checkCanFit(ctx, routed.Targets, len(p.Content.Body()))
	if err != nil {
		return 0, err
	}
	withBCC := p.Content
	p.Content = routed.senderKeys.Strip(withBCC)
	s.observePublish(&routed.Result, p)
	if len(routed.Targets) == 0 {
		s.observeUnroutable(p)
		return mq.Unroutable, nil
	}
	if err := c.enqueue(ctx, p, withBCC, routed.Targets); err != nil {
		return 0, err
	}
	if route.HistoryOnly(routed.Targets) {
		return mq.Unroutable, nil
	}
	return mq.Confirmed, nil
}

// awaitTargets waits until no alarm blocks a message, it cannot overtake the client's earlier ones, and its queues
// are known to all nodes.
func (c *atomicCommit) awaitTargets(ctx context.Context, targets []route.Target, p *mq.Publish) error {
	h := c.session.home
	if len(targets) > 0 && (h.Alarms.Raised() || h.Alarms.HasBlockedQueue(targets)) {
		c.outbox.Flush()
		if err := c.session.awaitAlarms(ctx, append(slices.Clip(targets), route.Target{Group: c.source.Group}), p, nil); err != nil {
			return err
		}
	}
	for i := 0; i < len(targets) && c.orderedGroups != nil; i++ {
		g := targets[i].Group
		if o := h.Outboxes.Get(g); o != nil && !c.orderedGroups[g] {
			endHold := holdAfterNotice(c.hold, waitsForPublishes)
			err := o.AwaitPublishes(ctx)
			if endHold(); err != nil {
				return err
			}
		}
		c.orderedGroups[g] = true
	}
	return c.awaitDeclarations(ctx, targets)
}

// awaitDeclarations waits until the declarations of the targets' queues are visible on every node. This node routes
// to a queue as soon as it has applied the declaration, but the source's leader would take a queue that its View
// lacks for a deleted one, and drop the message.
func (c *atomicCommit) awaitDeclarations(ctx context.Context, targets []route.Target) error {
	var index uint64
	for i := range targets {
		for _, id := range targets[i].Queues {
			index = max(index, meta.DeclaredAt(id))
			if targets[i].Group.Streams() {
				index = max(index, c.session.home.meta.View().ExistsSince(id))
			}
		}
	}
	if index <= c.visibleIndex {
		return nil
	}
	if c.session.home.meta.AwaitVisible(ctx, index) != nil {
		return cmp.Or[error](ctx.Err(), errNoLeader)
	}
	c.visibleIndex = index
	return nil
}

// enqueue puts a routed message into the source's transaction queue.
func (c *atomicCommit) enqueue(ctx context.Context, p *mq.Publish, content mq.Content, targets []route.Target) error {
	to := address.Transaction(c.source).Append(nil, (&route.Parcel{Targets: targets}).Queues())
	if !c.addresses[string(to)] {
		c.addresses[string(to)] = true
		if c.addressBytes += len(to); c.addressBytes > addressBytesMax {
			return mq.NotCommitted("its messages have too many different routes; commit earlier")
		}
	}
	m := outbox.Message{
		Queues: []mq.QueueID{c.source.ID.TransactionQueue()}, Flags: priorityFlag(content), Priority: p.Priority, Content: content,
		Stage: queue.AppendStage(nil, c.op.ID, to),
	}
	if p.Persistent {
		m.Flags |= queue.Persistent
	}
	err := c.outbox.Enqueue(ctx, &m, outbox.Waiter{Confirm: ignoredResult{}})
	if errors.Is(err, outbox.ErrLeaderUnresponsive) {
		return errNoLeader
	}
	if err == nil {
		c.op.Staged++
	}
	return c.session.home.peers.ClientError(ctx, c.source.Group, err)
}

// ignoredResult gives a staged message a deadline. Its result is not needed, because a commit counts the messages.
type ignoredResult struct{}

func (ignoredResult) Confirm(uint64, mq.Outcome) {}

// decide sends the commit operation, and waits for its result.
func (c *atomicCommit) decide(ctx context.Context) error {
	result := make(commitResult, 1)
	if err := c.outbox.EndTransaction(&c.op, outbox.Waiter{Confirm: result}); err != nil {
		return errNoLeader
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// commitResult is the outbox.QueueConfirmer of a commit operation.
type commitResult chan error

func (r commitResult) Confirm(_ uint64, o mq.Outcome) {
	if o == mq.Confirmed {
		r <- nil
		return
	}
	err := mq.Errorf(mq.InternalError, "the outcome of the transaction is unknown, because its queue's leader did not respond: check that a majority of its nodes is running")
	err.ChannelOnly = true
	r <- err
}

func (r commitResult) Refuse(_ uint64, refusals []queue.Span, _ mq.Content) {
	switch refusals[0].Result {
	case queue.Closed:
		r <- errSourceDeleted
	case queue.Moved:
		r <- errSourceMoved
	case queue.Incomplete:
		r <- mq.NotCommitted("its messages were dropped while this node could not reach a majority of the cluster")
	default:
		r <- errConflict
	}
}

// releaseDeliveries forgets the deliveries that the commit has removed, and requeues those that the transaction
// returns. A resume may still list the former, which a leader ignores.
func (c *atomicCommit) releaseDeliveries(ctx context.Context, settlements []mq.Settlement) {
	for _, st := range settlements {
		if !st.Verdict.Removes() {
			_ = c.session.Settle(ctx, mq.Settlement{Verdict: st.Verdict, Held: st.Held, Annotations: st.Annotations}) // it does not fail
			continue
		}
		for rest := st.Held; len(rest) > 0; {
			n := rangeLength(rest)
			if consumer := c.session.home.consumers.get(rest[0].Consumer); consumer != nil {
				consumer.removeUnacked(rest[0].Seq, rest[n-1].Seq)
				c.session.home.tracker.reportResponse(consumer)
				consumer.removeIfIdle()
			}
			rest = rest[n:]
		}
	}
}

// awaitArrival waits until the destinations have the messages, so that the client's next ones follow them. It
// also keeps a client from filling the transaction queue while a destination is full.
func (c *atomicCommit) awaitArrival(ctx context.Context, clientLeaves func() bool) error {
	if c.op.Staged == 0 {
		return nil
	}
	defer holdAfterNotice(c.hold, waitsForDestination)()
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	if clientLeaves != nil {
		defer cancelWhen(wait, cancel, clientLeaves)()
	}
	route := c.session.home.peers.ToQueue(c.source.ID.TransactionQueue(), peer.In(c.source.Group), nil)
	_, err := peer.CallArrival.Send(wait, route, c.op.ID)
	if wait.Err() != nil && ctx.Err() == nil {
		return nil // the transaction is committed, and its messages arrive without the client
	}
	return err
}

// cancelWhen cancels ctx once condition holds, or at stop. After stop, condition is not running.
func cancelWhen(ctx context.Context, cancel context.CancelFunc, condition func() bool) (stop func()) {
	done := make(chan struct{})
	first := time.AfterFunc(leaveCheckInterval, func() {
		defer close(done)
		for !condition() {
			select {
			case <-time.After(leaveCheckInterval):
			case <-ctx.Done():
				return
			}
		}
		cancel()
	})
	return func() {
		cancel()
		if !first.Stop() {
			<-done
		}
	}
}

// holdAfterNotice begins a hold after holdNoticeAfter. The result ends or cancels it.
func holdAfterNotice(l mq.HoldListener, reason string) (end func()) {
	holdBegun := make(chan struct{})
	notice := time.AfterFunc(holdNoticeAfter, func() {
		l.BeginHold(reason)
		close(holdBegun)
	})
	return func() {
		if !notice.Stop() {
			<-holdBegun
			l.EndHold()
		}
	}
}
