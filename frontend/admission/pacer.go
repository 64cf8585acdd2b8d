package admission

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

const (
	// Messages compete with logins if CPU time is scarce, and the node stores at least messageRateMin per second.
	scarcityMin, messageRateMin = 0.9, 1000
	sampleInterval              = 100 * time.Millisecond
	// contentionTime is for how long such a sample counts. One quiet moment must not release the whole crowd.
	contentionTime = 2 * time.Second

	// loginRatePerCPU is the number of logins per second that a surge gets while they do.
	loginRatePerCPU = 20
	// groupInterval is how often the logins that are due proceed together. Their changes then share commits.
	groupInterval = 500 * time.Millisecond
	// burstTime is for how long unused turns are kept, so that a small group does not wait.
	burstTime = time.Second
	// usualRateTime is the time constant of the average rate of logins. Only what exceeds that average is a surge.
	usualRateTime = time.Minute
	// DelayMax is the longest delay of a login. Clients commonly give up after 10 s or more.
	DelayMax = 8 * time.Second
)

// Load is what a Pacer knows of its node. The functions must not block.
type Load struct {
	CPUs        int
	CPUScarcity func() float64 // see cpuload.Sampler
	Messages    func() uint64  // the number stored so far, also for the clients of other nodes
}

// Pacer spreads a surge of logins over time while it would take the CPU from messages. A login is followed by
// declarations and subscriptions, which together cost as much as hundreds of messages. It is safe for concurrent use.
// A nil *Pacer delays nothing.
type Pacer struct {
	load        Load
	waiting     atomic.Int64
	lastArrival atomic.Pointer[time.Time]

	turn        chan struct{} // a lock that is granted in order; it guards the rest
	next        time.Time     // when the next login is due
	sampledAt   time.Time
	messages    uint64    // at sampledAt
	logins      int       // since sampledAt
	usualRate   float64   // logins per second
	contendedAt time.Time // when messages last competed for the CPU
}

// NewPacer returns a Pacer for a node.
func NewPacer(load Load) *Pacer {
	return &Pacer{load: load, turn: make(chan struct{}, 1), sampledAt: time.Now()}
}

// IsCPUScarce reports whether the node is short of CPU time.
func (p *Pacer) IsCPUScarce() bool { return p != nil && p.load.CPUScarcity() >= scarcityMin }

// Wait returns when a client may log in, or ctx has ended.
func (p *Pacer) Wait(ctx context.Context) {
	if p == nil {
		return
	}
	arrival := time.Now()
	p.lastArrival.Store(&arrival)
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return
	}
	time.Sleep(p.schedule(time.Now(), arrival))
}

// schedule returns how much longer the first client has to wait, which is at most groupInterval.
func (p *Pacer) schedule(now, arrival time.Time) time.Duration {
	p.logins++
	if now.Sub(p.sampledAt) >= sampleInterval {
		p.sample(now)
	}
	if now.Sub(p.contendedAt) > contentionTime {
		return 0
	}
	interval := time.Duration(float64(time.Second) / (p.surgeRate() + p.usualRate))
	// A crowd that is too large for that rate is spread evenly over the time that its last client has left.
	timeLeft := DelayMax - now.Sub(*p.lastArrival.Load())
	interval = min(interval, timeLeft/time.Duration(p.waiting.Load()))

	delay := max(p.next.Sub(now), -burstTime)
	delay = min(delay, DelayMax-now.Sub(arrival))
	p.next = now.Add(delay + interval)
	return now.Add(delay).Truncate(groupInterval).Sub(now)
}

func (p *Pacer) surgeRate() float64 { return float64(loginRatePerCPU * p.load.CPUs) }

func (p *Pacer) sample(now time.Time) {
	seconds, messages := now.Sub(p.sampledAt).Seconds(), p.load.Messages()
	if p.IsCPUScarce() && float64(messages-p.messages) >= messageRateMin*seconds {
		p.contendedAt = now
	}
	weight := 1 - math.Exp(-seconds/usualRateTime.Seconds())
	rate := min(float64(p.logins)/seconds, p.surgeRate()+2*p.usualRate) // a brief surge must not pass for usual
	p.usualRate += weight * (rate - p.usualRate)
	p.sampledAt, p.messages, p.logins = now, messages, 0
}
