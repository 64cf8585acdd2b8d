package clock

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/node/peers"
)

// stepMin is the least change of a clock that causes a poll.
const stepMin = 250 * time.Millisecond

// Sources are the parts of a node that a Clock uses.
type Sources struct {
	ID    string
	Peers peers.Transport
	// Voters returns the nodes whose clocks count, or nil if they are not known yet.
	Voters func() []string
	// Offset, if set, is tuning.Tuning.ClockOffset.
	Offset func() time.Duration
}

// Clock is a wallclock.Clock that follows the majority of a cluster. It is safe for concurrent use.
type Clock struct {
	sources Sources
	log     *slog.Logger
	origin  time.Time // of the monotonic clock; see span

	state      atomic.Pointer[state] // only Run stores it
	changed    await.Broadcast       // follows each store of state
	pollWanted chan struct{}         // cap 1
	cancelPoll atomic.Pointer[context.CancelFunc]
	samples    atomic.Pointer[map[string]sample] // of the last complete poll
	dates      dates
}

// state is immutable once it is stored.
type state struct {
	verdict
	wall       time.Duration // this node's wall clock, as of the last poll; see span
	isChecked  bool
	isAlone    bool // the only voter, and without peers
	judgesStep bool // the poll after a step of wall has no result yet
}

// New returns a Clock, and registers its handler. The cluster must not have started yet.
func New(sources Sources, log *slog.Logger) *Clock {
	c := &Clock{sources: sources, log: log, origin: time.Now(), pollWanted: make(chan struct{}, 1)}
	_, wall := c.measure()
	c.state.Store(&state{wall: wall})
	c.samples.Store(&map[string]sample{})
	pollCall.Handle(sources.Peers, c.respondToPoll)
	return c
}

// measure returns the monotonic time since the origin, and the wall clock as in a span. Their sum is the Unix time.
func (c *Clock) measure() (passed, wall time.Duration) {
	now := time.Now()
	passed = now.Sub(c.origin)
	wall = time.Duration(now.UnixNano()) - passed
	if c.sources.Offset != nil {
		wall += c.sources.Offset()
	}
	return passed, wall
}

func (s *state) hasStepped(wall time.Duration) bool { return (wall - s.wall).Abs() >= stepMin }

// reading is the state of a Clock at one moment.
type reading struct {
	*state
	passed, wall time.Duration
	hasStepped   bool
}

// read measures the clocks. If the wall clock has stepped, it starts a poll.
func (c *Clock) read() reading {
	s := c.state.Load()
	passed, wall := c.measure()
	r := reading{s, passed, wall, s.hasStepped(wall)}
	if r.hasStepped {
		c.restartPoll(s)
	}
	return r
}

// now returns the bounds of the present Unix time.
func (r reading) now() (earliest, latest time.Duration) {
	isOwnTime := r.time == exactly(r.state.wall)
	switch {
	case r.isAlone: // no poll could refute a step
		return r.passed + r.wall, r.passed + r.wall
	case r.basis == basisNone:
		return 0, r.passed + r.wall
	case isOwnTime && !r.hasStepped:
		return r.passed + r.wall, r.passed + r.wall
	}
	return r.passed + r.time.from, r.passed + r.time.to
}

// EarliestMs implements wallclock.Clock. It returns 0 until the first comparison, so that nothing is due.
func (c *Clock) EarliestMs() int64 {
	earliest, _ := c.read().now()
	return earliest.Milliseconds()
}

// LatestMs implements wallclock.Clock. It returns this node's own time until the first comparison.
func (c *Clock) LatestMs() int64 {
	_, latest := c.read().now()
	return latest.Milliseconds()
}

// IsChecked implements wallclock.Clock.
func (c *Clock) IsChecked() bool {
	r := c.read()
	return r.isChecked && !r.hasStepped
}

// AwaitCheck implements wallclock.Clock.
func (c *Clock) AwaitCheck(ctx context.Context) error { return c.await(ctx, c.IsChecked) }

// AwaitStep implements wallclock.Clock.
func (c *Clock) AwaitStep(ctx context.Context) error {
	return c.await(ctx, func() bool {
		r := c.read()
		return !r.hasStepped && !r.judgesStep
	})
}

func (c *Clock) await(ctx context.Context, isDone func() bool) error {
	for !isDone() {
		changed := c.changed.Next()
		if isDone() {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Status says what is wrong with a node's time. The zero value means nothing.
type Status struct {
	// Offset is how far the node's wall clock is ahead of the time that it uses, or 0 within Tolerance. It is negative
	// for a clock that is behind. If the time is in doubt, Offset is measured from its earliest bound.
	Offset time.Duration
	// Spread is the distance between the bounds of a time that is in doubt, and otherwise 0.
	Spread time.Duration
}

// Status returns the result of the last comparison.
func (c *Clock) Status() Status { return c.state.Load().status() }

func (s *state) status() (status Status) {
	if s.basis == basisDoubt && s.time.width() > Tolerance {
		return Status{Offset: s.wall - s.time.from, Spread: s.time.width()}
	}
	if s.basis != basisNone && !s.time.agreesWith(exactly(s.wall)) {
		status.Offset = s.wall - s.time.from - s.time.width()/2
	}
	return status
}
