package peer

import (
	"math"
	"time"

	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/mq"
)

// Resume is the content of a FrameResume.
type Resume struct {
	Term uint64
	Holdings
	Index uint64 // the holdings reflect the relocations up to this metadata index
}

// Layout lists the fields of the frame.
func (r *Resume) Layout(c *fields.Codec) {
	c.Uint(&r.Term)
	r.listsLayout(c)
	c.Uint(&r.Index)
	r.unreadLayout(c)
	r.detailsLayout(c)
}

// Relocated is the content of a FrameRelocated.
type Relocated struct {
	Term  uint64
	Queue mq.QueueID
	Holdings
	Returns []MovedReturn
}

// Layout lists the fields of the frame.
func (r *Relocated) Layout(c *fields.Codec) {
	c.Uint(&r.Term)
	c.Uint(&r.Queue)
	r.listsLayout(c)
	r.unreadLayout(c)
	c.List(&r.Returns, (*MovedReturn).layout)
	r.detailsLayout(c)
}

// Holdings are a home's consumers in one group, and their unacknowledged messages.
type Holdings struct {
	Incarnation mq.IncarnationID
	Consumers   []Attachment
	Held        []Unacked // also of consumers that are cancelled
}

func (h *Holdings) listsLayout(c *fields.Codec) {
	c.Uint(&h.Incarnation)
	c.List(&h.Consumers, func(a *Attachment, c *fields.Codec) {
		c.Uint(&a.Queue)
		a.settingsLayout(c)
	})
	c.Field(&h.Held, AppendUnacked, ReadUnacked)
}

// maxUnread bounds a peer's unread counts, so that link credit cannot overflow.
const maxUnread = min(1<<40, math.MaxInt)

func (h *Holdings) unreadLayout(c *fields.Codec) {
	h.eachConsumer(func(a *Attachment) { c.UpTo(maxUnread, &a.UnreadMessages, &a.UnreadBytes) })
}

// detailsLayout lists the remaining fields as columns, each with a value for every consumer or every holder.
func (h *Holdings) detailsLayout(c *fields.Codec) {
	h.eachConsumer(func(a *Attachment) { c.Bool(&a.Served) })
	h.eachHolder(func(u *Unacked) { timeoutLayout(&u.TimeoutMs, &u.Timeout, c) })

	h.eachConsumer(func(a *Attachment) { c.Uint(&a.Latest.Seq) })
	h.eachConsumer(func(a *Attachment) { c.Uint(&a.Latest.Arrived, &a.Latest.Term) })
	h.eachConsumer(func(a *Attachment) { c.Bool(&a.Latest.Lapsed) })
	h.eachConsumer(func(a *Attachment) { a.grantStateLayout(c) })

	h.eachConsumer(func(a *Attachment) { c.Uint(&a.Epoch) })
	h.eachHolder(func(u *Unacked) { c.Uint(&u.Epoch) })

	h.eachConsumer(func(a *Attachment) { c.Bool(&a.TimedOut) })
	h.eachHolder(func(u *Unacked) { c.Uints(&u.Ages) })
	h.eachConsumer(func(a *Attachment) { c.UpTo(math.MaxInt32, &a.Overdue) })
}

func (h *Holdings) eachConsumer(f func(*Attachment)) {
	for i := range h.Consumers {
		f(&h.Consumers[i])
	}
}

func (h *Holdings) eachHolder(f func(*Unacked)) {
	for i := range h.Held {
		f(&h.Held[i])
	}
}

// Attachment describes a consumer in an attach request or a resume.
type Attachment struct {
	dispatch.Consumer
	Queue     mq.QueueID
	TimeoutMs uint64 // how long it may hold a delivery; 0 is unlimited
	// Deliveries that its home has received but not yet written to the client's socket.
	UnreadMessages, UnreadBytes int
	// Served is true once the consumer has had a delivery. It identifies a single active consumer that holds
	// no messages.
	Served bool
	// Latest is the consumer's most recent delivery, or zero. It
	// distinguishes the current single active consumer from one that was active earlier.
	Latest dispatch.Latest
}

func (a *Attachment) settingsLayout(c *fields.Codec) {
	c.Uint(&a.Key.Consumer)
	c.Uint(&a.Prefetch)
	c.Bool(&a.NoAck, &a.Exclusive)
	c.Int(&a.Priority)
	timeoutLayout(&a.TimeoutMs, &a.Timeout, c)
}

// grantStateLayout lists the consumer's grant, and how much of it is used.
func (a *Attachment) grantStateLayout(c *fields.Codec) {
	grantLayout(&a.Grant, c)
	c.Uint(&a.Delivered)
}

// MarkRead subtracts deliveries that were written to the client's socket from the unread counts.
func (a *Attachment) MarkRead(messages, bytes int) {
	a.UnreadMessages, a.UnreadBytes = max(0, a.UnreadMessages-messages), max(0, a.UnreadBytes-bytes)
}

// TimeoutUnit is the unit of time in package dispatch. With it, 32 bits cover 13 years.
const TimeoutUnit = 100 * time.Millisecond

// timeoutLayout lists a timeout in milliseconds. Its receiver also gets it in TimeoutUnit.
func timeoutLayout(ms *uint64, units *uint32, c *fields.Codec) {
	c.Uint(ms)
	if c.IsDecoding() {
		*units = timeoutUnits(*ms)
	}
}

func timeoutUnits(timeoutMs uint64) uint32 {
	unitMs := uint64(TimeoutUnit.Milliseconds())
	return uint32(min((min(timeoutMs, math.MaxUint64-unitMs)+unitMs-1)/unitMs, math.MaxUint32-1))
}
