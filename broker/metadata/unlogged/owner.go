package unlogged

import (
	"context"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// lifetime is how long a reservation lasts at most. A process that starts may have to wait for its end.
	lifetime = time.Second
	// ackTimeout is how long a change waits for the members before it is logged.
	ackTimeout = 100 * time.Millisecond
	// pause is how long a node uses only the log after a reservation was cut short. If the cause persists, each
	// reservation would add two entries and save none.
	pause = 250 * time.Millisecond
	// longPause replaces pause if not even the first change was acknowledged in time, as with a distant member.
	// Each such reservation delays a client by ackTimeout and a commit.
	longPause = 5 * time.Second
	// maxInEffect limits the declarations and bindings of a reservation. Each node applies them again after each
	// entry of the log.
	maxInEffect = 256
	// maxChangeBytes limits the encoding of a change, and so that of a Release.
	maxChangeBytes = 2048
)

// reservation is the owner's state of a meta.Reservation. Its fields are guarded by Overlay.mu.
type reservation struct {
	meta.Reservation // First is set once it is usable

	declared  int                  // the number of IDs used
	acked     map[mq.NodeID]uint64 // the last change that each other member has acknowledged
	visible   uint64               // the last change that all have acknowledged
	unacked   []chan struct{}      // one for each later change, closed when all have acknowledged it
	isEnding  bool                 // it accepts no more changes
	atRelease *meta.View           // the first state of the log that has the Release; nil until then

	begun    chan struct{} // closed when it is usable or ending
	ending   chan struct{} // closed when isEnding is set
	released chan struct{} // closed when the Release is visible on all nodes
}

// beginLocked starts a reservation, unless a member could not acknowledge its changes.
func (o *Overlay) beginLocked(owner mq.IncarnationID) {
	v, connected := o.view(), append(o.lane.Peers(), o.lane.Self())
	isAbsent := func(n *meta.Node) bool { return !slices.Contains(connected, n.ID) }
	if time.Now().Before(o.pausedUntil) || slices.ContainsFunc(v.Nodes(), isAbsent) {
		return
	}
	o.last = meta.Reserve{Owner: owner, Number: o.last.Number + 1}
	o.own = newReservation(owner, o.last.Number)
	go o.run(o.own, o.last)
}

func newReservation(owner mq.IncarnationID, number uint64) *reservation {
	return &reservation{
		Reservation: meta.Reservation{Owner: owner, Number: number}, acked: map[mq.NodeID]uint64{},
		begun: make(chan struct{}), ending: make(chan struct{}), released: make(chan struct{}),
	}
}

// releaseLateLocked ends a reservation of this node that nothing runs. A Reserve that has timed out may be
// committed after its Release.
func (o *Overlay) releaseLateLocked() {
	if o.own != nil || o.last.Number == 0 {
		return
	}
	if r, ok := o.view().Reservation(o.last.Owner); ok {
		o.own = newReservation(r.Owner, r.Number)
		o.own.end()
		go o.release(o.own)
	}
}

// run logs the beginning and the end of a reservation. It sends the Release even if the outcome of the Reserve is
// unknown, and even if this node cannot apply the log, because other nodes may wait for it.
func (o *Overlay) run(own *reservation, reserve meta.Reserve) {
	err := o.commit(reserve)
	o.mu.Lock()
	v := o.view()
	if r, ok := v.Reservation(own.Owner); err == nil && ok && r.Number == own.Number {
		own.First = r.First
		for _, n := range v.Nodes() {
			if n.ID != o.lane.Self() {
				own.acked[n.ID] = 0
			}
		}
	} else {
		o.abortLocked(own)
	}
	o.mu.Unlock()
	close(own.begun)

	o.sleep(lifetime, own.ending)
	o.release(own)
}

// release logs the end of a reservation, and retries until that succeeds or the Overlay stops.
func (o *Overlay) release(own *reservation) {
	o.mu.Lock()
	own.end()
	release := meta.Release{Owner: own.Owner, Number: own.Number}
	if list := o.copies[own.Reservation]; list != nil {
		release.Changes = list.inEffect
	}
	o.mu.Unlock()
	for o.commit(release) != nil {
		if o.sleep(peer.CallRetryMin, nil); o.ctx.Err() != nil {
			return
		}
	}
	o.mu.Lock()
	o.own = nil
	o.releaseLateLocked()
	o.mu.Unlock()
	close(own.released)
}

func (o *Overlay) commit(op meta.Op) error {
	ctx, cancel := context.WithTimeout(o.ctx, peer.ChangeWait)
	defer cancel()
	_, err := o.host.Commit(ctx, op)
	return err
}

func (o *Overlay) sleep(d time.Duration, wake <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-o.ctx.Done():
	}
}

// end makes run release the reservation.
func (own *reservation) end() {
	if !own.isEnding {
		own.isEnding = true
		close(own.ending)
	}
}

// abortLocked ends a reservation that has met something that only the log can handle.
func (o *Overlay) abortLocked(own *reservation) {
	if !own.isEnding {
		own.end()
		o.pausedUntil = time.Now().Add(pause)
	}
}

// sendLocked applies a change of this node's reservation and sends it to the members. If ok is false, the change
// must be logged instead, and nothing has changed.
func (o *Overlay) sendLocked(own *reservation, c meta.Unlogged, author string) (result meta.Result, ok bool) {
	encoded := c.AppendTo(nil)
	c, err := meta.ParseUnlogged(encoded) // gives the same form as on the other nodes, and rejects other operations
	if err != nil || len(encoded) > maxChangeBytes || own.isEnding || !isOpen(o.view(), own.Reservation) {
		return result, false
	}
	if result, ok = o.applyLocked(own.Reservation, c, o.host.EditsWanted(), author); !ok {
		return result, false
	}
	list := o.copies[own.Reservation]
	for member := range own.acked {
		if !o.lane.Send(member, append(appendHeader(peer.FrameUnlogged, own.Reservation, list.applied), encoded...)) {
			o.abortLocked(own)
		}
	}
	if len(own.acked) > 0 {
		own.unacked = append(own.unacked, make(chan struct{}))
	}
	if len(list.inEffect) >= maxInEffect {
		own.end()
	}
	return result, true
}

// HandleAck handles a FrameUnloggedAck.
func (o *Overlay) HandleAck(from mq.NodeID, p *fields.Reader) {
	r, number := readHeader(p)
	o.mu.Lock()
	defer o.mu.Unlock()
	own := o.own
	if p.Err() != nil || own == nil || own.Owner != r.Owner || own.Number != r.Number {
		return
	}
	if number == releaseNow {
		o.abortLocked(own)
		return
	}
	if _, isMember := own.acked[from]; !isMember {
		return
	}
	own.acked[from] = number
	for _, acked := range own.acked {
		number = min(number, acked)
	}
	for ; own.visible < number && len(own.unacked) > 0; own.visible++ {
		close(own.unacked[0])
		own.unacked = own.unacked[1:]
	}
}

// AwaitVisible blocks until the changes that this node has made so far are visible on all nodes.
func (o *Overlay) AwaitVisible(ctx context.Context) error {
	o.mu.Lock()
	own, acked := o.own, o.own.lastUnacked()
	o.mu.Unlock()
	if acked == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	_, err := o.awaitAcks(ctx, own, acked)
	return err
}

// lastUnacked returns the channel of the latest change, or nil if that is visible. own may be nil.
func (own *reservation) lastUnacked() <-chan struct{} {
	if own == nil || len(own.unacked) == 0 {
		return nil
	}
	return own.unacked[len(own.unacked)-1]
}

// awaitAcks blocks until a change is visible on all nodes. logged reports that this took the Release.
func (o *Overlay) awaitAcks(ctx context.Context, own *reservation, acked <-chan struct{}) (logged bool, err error) {
	if acked == nil {
		return false, nil
	}
	timeout := time.AfterFunc(ackTimeout, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.abortLocked(own)
		if own.visible == 0 {
			o.pausedUntil = time.Now().Add(longPause)
		}
	})
	defer timeout.Stop()
	select {
	case <-acked:
		return false, nil
	case <-own.released:
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
