package clock

import (
	"context"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/internal/tick"
	"warren/node/peers"
)

const (
	pollTimeout = 10 * time.Second
	// retryInterval separates the polls of a node that has had too few responses.
	retryInterval = 100 * time.Millisecond
	// refreshInterval is the longest time between two polls. It bounds the effect of a change of the voters.
	refreshInterval = time.Minute
)

var pollCall = remote.JSON[pollRequest, Report](peers.Clock)

type pollRequest struct {
	// HasStepped makes the peer poll too, because the sender's clock may have completed another majority.
	HasStepped bool `json:"stepped,omitempty"`
}

// Report is what a node tells its peers about its clocks, in nanoseconds of Unix time. It is sent as JSON, so later
// builds may add fields.
type Report struct {
	Wall time.Duration `json:"wall"`
	// Agreed has the bounds of verdict.agreed, if the node has one.
	Agreed    *[2]time.Duration `json:"agreed,omitempty"`
	IsChecked bool              `json:"checked,omitempty"`
}

// Report returns this node's report.
func (c *Clock) Report() Report {
	r := c.read()
	report := Report{Wall: r.passed + r.wall, IsChecked: r.isChecked && !r.hasStepped}
	if r.agreed != nil {
		report.Agreed = &[2]time.Duration{r.passed + r.agreed.from, r.passed + r.agreed.to}
	}
	return report
}

// sampleOf converts a report that has just arrived. The peer has made it at some moment since the request was sent.
func (c *Clock) sampleOf(r Report, sentAt time.Time) sample {
	sent, received := sentAt.Sub(c.origin), time.Since(c.origin)
	s := sample{wall: span{r.Wall - received, r.Wall - sent}, isChecked: r.IsChecked}
	if r.Agreed != nil {
		s.agreed = &span{r.Agreed[0] - received, r.Agreed[1] - sent}
	}
	return s
}

// Observe takes a peer's report from the response to another request, and polls if it holds news.
func (c *Clock) Observe(peer string, r Report, sentAt time.Time) {
	known, isKnown := (*c.samples.Load())[peer]
	if !isKnown || c.sampleOf(r, sentAt).outdates(known) {
		c.Recheck()
	}
}

func (s sample) outdates(known sample) bool {
	switch {
	case s.wall.distance(known.wall) >= stepMin:
		return true
	case known.wall.width() > max(stepMin, 2*s.wall.width()): // a stall has blurred the known sample
		return true
	case s.agreed == nil || known.agreed == nil:
		return s.agreed != known.agreed
	}
	return s.agreed.distance(*known.agreed) >= stepMin
}

// Recheck causes a poll. It must be called when a peer connects or disconnects, and does not block.
func (c *Clock) Recheck() { await.Wake(c.pollWanted) }

// restartPoll causes a poll at once, because the wall clock has stepped away from s.
func (c *Clock) restartPoll(s *state) {
	if cancel := c.cancelPoll.Load(); cancel != nil && c.state.Load() == s {
		(*cancel)()
	}
	c.Recheck()
}

func (c *Clock) respondToPoll(_ context.Context, _ string, request pollRequest) (Report, error) {
	if request.HasStepped {
		c.Recheck()
	}
	return c.Report(), nil
}

// Run compares the clocks until ctx is done.
func (c *Clock) Run(ctx context.Context) {
	var logged Status
	for {
		c.poll(ctx)

		interval := retryInterval
		if s := c.state.Load(); s.isChecked {
			interval, logged = refreshInterval, c.logChange(logged, s.status())
		}
		select {
		case <-c.pollWanted:
		case <-tick.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

func (c *Clock) poll(ctx context.Context) {
	p := &poll{self: c.sources.ID, voters: c.sources.Voters()}
	s := c.beginPoll(p)
	p.samples = map[string]sample{p.self: {wall: exactly(s.wall), agreed: s.agreed}}

	interruptible, interrupt := context.WithCancel(ctx)
	defer interrupt()
	c.cancelPoll.Store(&interrupt)
	defer c.cancelPoll.Store(nil)
	callCtx, cancel := context.WithTimeout(interruptible, pollTimeout)
	defer cancel()

	ask := func(peer string) (sample, error) {
		sentAt := time.Now()
		r, err := pollCall.Send(callCtx, rpc.To(c.sources.Peers, peer), pollRequest{s.judgesStep})
		return c.sampleOf(r, sentAt), err
	}
	peers.CallAll(c.sources.Peers, ask, func(peer string, response sample, err error) {
		if err == nil {
			p.samples[peer] = response
		}
		if v, found := p.findMajority(); found { // publishers do not wait for a slow peer
			c.store(s.withVerdict(v))
		}
	})
	if interruptible.Err() != nil {
		return
	}

	c.samples.Store(&p.samples)
	if v, found := p.judge(); found {
		c.store(s.withVerdict(v))
		return
	}

	inconclusive := *s
	inconclusive.judgesStep = false
	c.store(&inconclusive)
}

func (s *state) withVerdict(v verdict) *state {
	return &state{verdict: v, wall: s.wall, isChecked: true, isAlone: s.isAlone}
}

// beginPoll records the wall clock that the poll judges, and whether the last verdict still counts as checked.
func (c *Clock) beginPoll(p *poll) *state {
	s := *c.state.Load()
	if _, wall := c.measure(); s.hasStepped(wall) {
		s.wall, s.isChecked, s.judgesStep = wall, false, true
	}

	// A node that loses its peers may have been paused, with all its clocks, and cannot tell.
	connected := append(c.sources.Peers.Peers(), p.self)
	if !p.isMajority(func(id string) bool { return slices.Contains(connected, id) }) {
		s.isChecked = false
	}
	s.isAlone = len(connected) == 1 && slices.Equal(p.voters, connected)

	c.store(&s)
	return &s
}

func (c *Clock) store(s *state) {
	c.dates.follow(c.state.Load(), s, time.Since(c.origin))
	c.state.Store(s)
	c.changed.Notify()
}

// logChange logs a status that differs much from the one that was logged last, and returns the one that is now.
func (c *Clock) logChange(logged, status Status) Status {
	isSimilar := (status.Offset-logged.Offset).Abs() <= Tolerance && (status.Spread-logged.Spread).Abs() <= Tolerance
	switch {
	case isSimilar:
		return logged
	case status.Spread > 0:
		c.log.Warn("no majority of the nodes' clocks agrees, so TTLs and delays end late; synchronize the clocks",
			"spread", status.Spread.Round(time.Second))
	case status.Offset != 0:
		direction := "ahead"
		if status.Offset < 0 {
			direction = "behind"
		}
		c.log.Warn("this node's clock is wrong, so it uses the cluster's time; synchronize the clock",
			direction, status.Offset.Abs().Round(time.Second))
	default:
		c.log.Info("this node's clock agrees with the cluster again")
	}
	return status
}
