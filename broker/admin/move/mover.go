package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/broker/browse"
	"warren/broker/topology/arguments"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	maxRunningOrders = 4
	// maxFinishedOrders and finishedOrderTTL limit the history of finished orders.
	maxFinishedOrders = 100
	finishedOrderTTL  = 24 * time.Hour
	stepMessages      = 256
	// stepTimeout limits each request of a step. It is longer than any election.
	stepTimeout = time.Minute
)

// ErrTooMany is returned when the node already runs maxRunningOrders orders.
var ErrTooMany = mq.Errorf(mq.PreconditionFailed, "this node is already moving messages from %d queues: wait for one of these moves to finish, or cancel it", maxRunningOrders)

// Mover executes this node's orders. It is safe for concurrent use.
type Mover struct {
	queues  Queues
	stepMax int // maximum number of messages in one step
	stop    context.CancelFunc
	ctx     context.Context // ends with the node
	wg      sync.WaitGroup

	mu         sync.Mutex
	lastNumber uint64
	jobs       []*job // the oldest first
}

type job struct {
	Progress
	cancelled chan struct{} // closed by Cancel

	// Its goroutine alone uses these.
	destinationFull bool // its only destination has refused messages
	leavesScheduled bool
}

// New returns a Mover without orders.
func New(queues Queues, l tuning.Limits) *Mover {
	// A step that copies messages may be repeated, so the destination queues must be able to remember the
	// deduplication keys of a whole step.
	step := tuning.Lower(l.MoveStepMessages, tuning.Lower(l.KeysRemembered/8, stepMessages))
	ctx, stop := context.WithCancel(context.Background())
	return &Mover{queues: queues, stepMax: step, ctx: ctx, stop: stop}
}

// Close stops all orders and waits for them. Messages not yet moved stay in their queues.
func (m *Mover) Close() {
	m.stop()
	m.wg.Wait()
}

// Begin starts an order and returns its number.
func (m *Mover) Begin(o *Order) (number uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	running := 0
	for _, x := range m.jobs {
		if x.State == Running {
			running++
		}
	}
	if running >= maxRunningOrders {
		return 0, ErrTooMany
	}
	m.lastNumber++
	o.Disposal.Entry = cmp.Or(o.Disposal.Entry, mq.NewTrashID())
	if to := m.queues.View().Queue(o.Queue.VHost, o.To.Queue); to != nil {
		o.needsSizes = arguments.RulesOf(to).MaxBytes >= 0
	}
	x := &job{Progress: Progress{Number: m.lastNumber, Order: o, State: Running, Total: o.Expected, Began: time.Now()}, cancelled: make(chan struct{})}
	m.jobs = append(m.jobs, x)
	m.pruneLocked()
	m.wg.Go(func() { m.run(x) }) // ends when the order is complete, or with ctx
	return x.Number, nil
}

func (m *Mover) pruneLocked() {
	finishedCount := 0
	for _, x := range slices.Backward(m.jobs) {
		if x.State != Running {
			finishedCount++
		}
	}
	m.jobs = slices.DeleteFunc(m.jobs, func(x *job) bool {
		if x.State == Running || finishedCount <= maxFinishedOrders && time.Since(x.Ended) < finishedOrderTTL {
			return false
		}
		finishedCount--
		return true
	})
}

// All returns the orders, the latest first.
func (m *Mover) All() (all []Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pruneLocked()
	for _, x := range slices.Backward(m.jobs) {
		all = append(all, x.Progress)
	}
	return all
}

// Cancel stops an order after its current step. It returns false if there is no such order.
func (m *Mover) Cancel(number uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.jobs {
		if x.Number == number {
			if x.State == Running && !x.isCancelled() {
				close(x.cancelled)
			}
			return true
		}
	}
	return false
}

func (x *job) isCancelled() bool {
	select {
	case <-x.cancelled:
		return true
	default:
		return false
	}
}

func (m *Mover) run(x *job) {
	err := m.execute(x)
	var mqErr *mq.Error
	refused := errors.As(err, &mqErr) && (mqErr.Code == mq.AccessRefused || mqErr.Code == mq.NotAllowed)
	if refused && x.Order.Refused != nil {
		x.Order.Refused(mqErr)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	x.Ended, x.Waits = time.Now(), ""
	switch {
	case m.ctx.Err() != nil:
		x.State, x.Reason = Failed, "the node is shutting down: the remaining messages are still in the source queue"
	case x.isCancelled():
		x.State = Cancelled
	case refused:
		x.State, x.Reason = Failed, mqErr.Text
	case err != nil:
		x.State, x.Reason = Failed, cmp.Or(x.Reason, errorText(err))
	default:
		x.State, x.Total = Done, x.Moved+x.Taken+x.Stayed
		if x.leavesScheduled {
			x.Reason = cmp.Or(x.Reason, "scheduled messages stay until they are due, or are cancelled")
		}
	}
}

var errNoProgress = errors.New("the messages remain in the source queue")

func (m *Mover) execute(x *job) error {
	next, err := m.selectMessages(x)
	if err != nil {
		return err
	}
	if x.Order.enqueues() {
		next = inSmallSteps(next)
	}

	for !x.isCancelled() {
		messages, err := next()
		if err != nil || messages == nil {
			return err
		}
		if x.destinationFull {
			return errNoProgress // these messages would overtake those that have stayed
		}
		if x.Order.enqueues() && !m.awaitAlarms(x) {
			return nil
		}
		start, movedBefore := time.Now(), m.movedCount(x)
		for _, p := range x.Order.groupByDestination(m.queues.View(), messages, func(n uint64, why string) { m.recordOutcome(x, Outcome{}, n, why) }) {
			if err := m.moveAsRoomAllows(x, p); err != nil {
				return err
			}
		}
		m.throttle(x, m.movedCount(x)-movedBefore, time.Since(start))
		if m.ctx.Err() != nil {
			return m.ctx.Err()
		}
	}
	return nil
}

// moveBatch moves a batch of messages to one destination. It returns errNoProgress if the destination accepts
// none.
func (m *Mover) moveBatch(x *job, b batch) error {
	ctx, cancel := context.WithTimeout(m.ctx, stepTimeout)
	defer cancel()
	o := x.Order
	seqs, err := o.filterPermitted(ctx, &b, func(n uint64, why string) { m.recordOutcome(x, Outcome{}, n, why) })
	if err != nil || len(seqs) == 0 {
		return err
	}

	outcome, err := m.relocate(ctx, o, b, seqs)
	if err != nil {
		return err
	}
	reason := ""
	switch {
	case outcome.Full > 0:
		reason = "a destination queue is full"
	case outcome.Nowhere > 0:
		reason = "there is no destination queue"
	case outcome.Waiting > 0:
		reason = "a destination queue is full: the messages will arrive when it has room"
	case outcome.Held > 0:
		reason = "the messages are delivered to consumers and not yet acknowledged, or scheduled for later"
	}
	m.recordOutcome(x, outcome, outcome.Held+outcome.Full+outcome.Nowhere+outcome.Waiting, reason)
	x.destinationFull = outcome.Full > 0 && o.To.Queue != "" && !o.Origin
	if outcome.Full+outcome.Nowhere+outcome.Waiting > 0 && outcome.Moved == 0 && !o.Origin {
		return errNoProgress // later messages would fail too
	}
	return nil
}

// relocate moves the messages seqs of a batch. A dry run tells their outcomes from their states instead.
func (m *Mover) relocate(ctx context.Context, o *Order, b batch, seqs []mq.Seq) (outcome Outcome, _ error) {
	if !o.DryRun {
		ctx = mq.WithDisposal(mq.By(ctx, mq.Author{User: o.By}), o.Disposal)
		return m.queues.Relocate(ctx, o.Queue, o.Delete, o.Copy, b.to, seqs)
	}

	for _, message := range b.messages {
		switch _, isPermitted := slices.BinarySearch(seqs, message.Seq); {
		case !isPermitted:
		case message.State == browse.Leaving:
			outcome.Taken++
		case message.State == browse.Unacked && !o.Copy, message.State == browse.Scheduled:
			outcome.Held++
		case !o.Delete && !m.queues.HasDestination(o, b.to, message):
			outcome.Nowhere++
		default:
			outcome.Moved++
		}
	}
	return outcome, nil
}

func (m *Mover) recordOutcome(x *job, outcome Outcome, stayed uint64, reason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x.Moved, x.Taken, x.Stayed = x.Moved+outcome.Moved, x.Taken+outcome.Taken, x.Stayed+stayed
	x.Total = max(x.Total, x.Moved+x.Taken+x.Stayed)
	x.Reason = cmp.Or(x.Reason, reason)
}

func (m *Mover) movedCount(x *job) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return x.Moved
}

func (m *Mover) throttle(x *job, moved uint64, took time.Duration) {
	if x.Order.Rate <= 0 {
		return
	}
	wait := time.NewTimer(time.Duration(moved)*time.Second/time.Duration(x.Order.Rate) - took)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-x.cancelled:
	case <-m.ctx.Done():
	}
}

// stepSize returns the number of messages per step. With a rate, a step takes about a quarter of a second.
func (o *Order) stepSize(limit int) int {
	if o.Rate <= 0 {
		return limit
	}
	return min(limit, max(1, o.Rate/4))
}

// selectMessages returns an iterator over the order's messages. next returns one step at a time, and nil at
// the end.
func (m *Mover) selectMessages(x *job) (next func() ([]browse.Message, error), err error) {
	o := x.Order
	if o.Seqs != nil {
		return m.selectBySeq(x), nil
	}
	// Exclude later arrivals, which may be messages moved to the same queue.
	newestPage, err := m.browsePage(o, browse.Query{Newest: true, Count: 1, Bare: true})
	if err != nil || len(newestPage.Messages) == 0 {
		return func() ([]browse.Message, error) { return nil, err }, err
	}
	last, from := newestPage.Messages[0].Seq, mq.Seq(1)
	switch {
	case o.DeadLetters != nil:
		last, from = min(last, o.DeadLetters.Last), o.DeadLetters.First
	case !o.isSelective():
		if err := m.updateTotal(x); err != nil {
			return nil, err
		}
	}
	return func() ([]browse.Message, error) {
		for from != 0 && from <= last && !x.isCancelled() {
			page, err := m.browsePage(o, browse.Query{
				From: from, Count: uint64(o.stepSize(m.stepMax)), Search: o.Search, Header: o.Header, Bare: !o.isSelective() && !o.needsContent(),
			})
			if err != nil {
				return nil, err
			}
			from = page.Next
			messages := slices.DeleteFunc(page.Messages, func(b browse.Message) bool {
				return b.Seq > last || b.State == browse.Leaving || o.DeadLetters != nil && !o.DeadLetters.Include(&b, o.Queue.Name)
			})
			if messages = m.leaveScheduled(x, messages); len(messages) > 0 {
				return messages, nil
			}
		}
		return nil, nil
	}, nil
}

// leaveScheduled records the scheduled messages as staying, and returns the others.
func (m *Mover) leaveScheduled(x *job, messages []browse.Message) []browse.Message {
	count := len(messages)
	messages = slices.DeleteFunc(messages, func(b browse.Message) bool { return b.State == browse.Scheduled })
	if left := count - len(messages); left > 0 {
		m.recordOutcome(x, Outcome{}, uint64(left), "")
		x.leavesScheduled = true
	}
	return messages
}

// selectBySeq returns an iterator over the messages of an order that lists their positions.
func (m *Mover) selectBySeq(x *job) func() ([]browse.Message, error) {
	o := x.Order
	seqs := slices.Compact(slices.Sorted(slices.Values(o.Seqs)))
	m.mu.Lock()
	x.Total = uint64(len(seqs))
	m.mu.Unlock()
	return func() (messages []browse.Message, err error) {
		for len(seqs) > 0 && len(messages) < o.stepSize(m.stepMax) && !x.isCancelled() {
			seq := seqs[0]
			seqs = seqs[1:]
			if !o.needsContent() && !o.DryRun {
				messages = append(messages, browse.Message{Seq: seq})
				continue
			}
			page, err := m.browsePage(o, browse.Query{From: seq, Count: 1})
			if err != nil {
				return nil, fmt.Errorf("read message %d: %w", seq, err)
			}
			if len(page.Messages) == 0 || page.Messages[0].Seq != seq {
				m.recordOutcome(x, Outcome{Taken: 1}, 0, "")
				continue
			}
			messages = append(messages, page.Messages[0])
		}
		return messages, nil
	}
}

func (m *Mover) updateTotal(x *job) error {
	ctx, cancel := context.WithTimeout(m.ctx, stepTimeout)
	defer cancel()
	st, err := m.queues.Stat(ctx, x.Order.Queue)
	m.mu.Lock()
	x.Total = st.Ready + st.Unacked
	m.mu.Unlock()
	return err
}

func (m *Mover) browsePage(o *Order, query browse.Query) (browse.Page, error) {
	ctx, cancel := context.WithTimeout(m.ctx, stepTimeout)
	defer cancel()
	query.Stored = o.checksMessages() || o.DeadLetters != nil
	return m.queues.Browse(ctx, o.Queue, query)
}
