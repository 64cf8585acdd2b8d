package peer

import (
	"warren/broker/dispatch"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// The requests of clients to the leader of a queue. Their route names the queue.
var (
	// CallAttach starts a consumer, or updates its settings.
	CallAttach = remote.New(KindAttach, (*Attach).layout, fields.Nothing)
	// CallDetach ends a consumer.
	CallDetach = remote.New(KindDetach, (*Detach).layout, fields.Nothing)
	// CallGet takes one message. Its response is a delivery, which begins with GotNothing, GotWhole or GotLent.
	CallGet = remote.New(KindGet, (*Get).layout, fields.Raw)
	// CallWithdraw cancels the CallGet with an ID, if that is still waiting.
	CallWithdraw = remote.New(KindWithdraw, fields.Uint[uint64], fields.Nothing)
	// CallBarrier responds after all earlier frames, in both directions.
	CallBarrier = remote.New(KindBarrier, (*Barrier).layout, fields.Nothing)

	// CallStat returns the queue's counts.
	CallStat = remote.New(KindStat, (*StatReason).layout, (*QueueStat).layout)
	// CallPurge drops the ready messages, and returns their number. They are kept if the request is not nil.
	CallPurge = remote.New(KindPurge, optionalTrashing, fields.Uint[uint64])
	// CallRemove deletes the queue under conditions.
	CallRemove = remote.New(KindRemove, (*Remove).layout, (*Removed).layout)
	// CallCapacity reports whether the queue would accept a body of some size now.
	CallCapacity = remote.New(KindCapacity, fields.Uint[int64], fields.Bool)
	// CallDemand responds when the queue's demand for federated messages differs from the request.
	CallDemand = remote.New(KindDemand, fields.Bool, fields.Nothing)
	// CallRequireView commits the metadata index below which no leader may deliver from the queue.
	CallRequireView = remote.New(KindRequireView, fields.Uint[uint64], fields.Nothing)

	// CallArrival responds when the messages of a committed transaction are in their queues.
	CallArrival = remote.New(KindArrival, fields.Uint[queue.TransactionID], fields.Nothing)
	// CallKeyArrival responds when a message of a compacted queue is in the queues that it was handed over to.
	CallKeyArrival = remote.New(KindKeyArrival, fields.Uint[mq.Seq], fields.Nothing)
	// CallRecent returns the recent history of an exchange, oldest first.
	CallRecent = remote.New(KindRecent, fields.Nothing, fields.Many((*Recent).layout))
)

// The first byte of a response to CallGet, and of one that may exceed a frame.
const (
	GotNothing = iota
	GotWhole   // a message with its body
	GotLent    // a message with a reference to its body
)

func keyLayout(k *dispatch.Key, c *fields.Codec) {
	c.Uint(&k.Incarnation)
	c.Uint(&k.Consumer)
}

func optionalTrashing(t **queue.Trashing, c *fields.Codec) { c.Optional(t, (*queue.Trashing).Layout) }

// Attach is the request of CallAttach.
type Attach struct {
	Attachment
	IsUpdate bool
}

func (a *Attach) layout(c *fields.Codec) {
	c.Uint(&a.Incarnation)
	a.settingsLayout(c)
	c.Bool(&a.IsUpdate)

	if c.Follows(a.Grant.Version > 0 || a.Epoch != 0) {
		a.grantStateLayout(c)
	}
	if c.Follows(a.Epoch != 0) {
		c.Uint(&a.Epoch)
	}
}

// Detach is the request of CallDetach.
type Detach struct {
	Key         dispatch.Key
	Requeues    bool // its unacknowledged messages
	WasAttached bool
	HasFailed   bool // the requeued messages count a failed delivery
	IsLate      bool // no client waits for the response
	EndIndex    uint64
	Interrupted bool
}

func (d *Detach) layout(c *fields.Codec) {
	keyLayout(&d.Key, c)
	c.Bool(&d.Requeues, &d.WasAttached, &d.HasFailed, &d.IsLate)
	c.Uint(&d.EndIndex)
	c.Bool(&d.Interrupted)
}

// Get is the request of CallGet.
type Get struct {
	Key   dispatch.Key
	NoAck bool
}

func (g *Get) layout(c *fields.Codec) {
	keyLayout(&g.Key, c)
	c.Bool(&g.NoAck)
}

// Barrier is the request of CallBarrier.
type Barrier struct {
	AwaitsMove bool // it also follows the deliveries that the queue makes after a move in progress
}

func (b *Barrier) layout(c *fields.Codec) {
	if c.Follows(b.AwaitsMove) {
		c.Bool(&b.AwaitsMove)
	}
}

// StatReason is the request of CallStat.
type StatReason struct{ Declares, Deletes, IsPassive bool }

func (r *StatReason) layout(c *fields.Codec) { c.Bool(&r.Declares, &r.Deletes, &r.IsPassive) }

// QueueStat holds a queue's counts.
type QueueStat struct {
	Ready, Unacked uint64 // Unacked includes messages that wait for a retry
	Consumers      uint32
	// SingleActive is the single active consumer, if the queue has one.
	SingleActive dispatch.Key
	Scheduled    uint64 // neither ready nor unacknowledged
	Retrying     uint64 // the part of Unacked that waits for a retry
}

func (st *QueueStat) layout(c *fields.Codec) {
	c.Uint(&st.Ready, &st.Unacked)
	c.Uint(&st.Consumers)
	keyLayout(&st.SingleActive, c)
	if c.Follows(st.Scheduled+st.Retrying != 0) {
		c.Uint(&st.Scheduled, &st.Retrying)
	}
}

// Active reports whether a consumer of a node's incarnation is the single active one.
func (st *QueueStat) Active(incarnation mq.IncarnationID, id mq.ConsumerID) bool {
	return st.SingleActive == dispatch.Key{Incarnation: incarnation, Consumer: id}
}

// Remove is the request of CallRemove.
type Remove struct{ IfUnused, IfEmpty bool }

func (r *Remove) layout(c *fields.Codec) { c.Bool(&r.IfUnused, &r.IfEmpty) }

// Removed is the response to CallRemove.
type Removed struct {
	Ready uint64 // the messages that were deleted with the queue
	Index uint64 // of a View without the queue
}

func (r *Removed) layout(c *fields.Codec) { c.Uint(&r.Ready, &r.Index) }

// Recent is a message in the recent history of an exchange.
type Recent struct {
	Flags, Priority uint8
	Content         mq.Content
}

func (r *Recent) layout(c *fields.Codec) {
	c.Byte(&r.Flags)
	c.Byte(&r.Priority)
	r.Content.Layout(c)
}
