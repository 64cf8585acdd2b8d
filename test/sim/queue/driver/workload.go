// Package driver executes the steps of the queue workload as clients and operators, and records a
// history. It works in simulated time and against a real broker.
//
// It has its own AMQP and STOMP clients, because the model needs the exact order of all frames, and client
// libraries discard the deliveries that arrive while a channel closes.
package driver

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/lockstep"
	"warren/test/sim/queue/model"
	"warren/test/sim/queue/ops"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

const (
	// drainInterval is how often the drain checks for new deliveries.
	drainInterval = 250 * time.Millisecond
	// drainIdleMax is how long the drain waits for a missing message after the last delivery.
	// A refused dead letter is retried every 5 s.
	drainIdleMax = 20 * time.Second
	// drainMax ends the drain if the broker never stops delivering.
	drainMax = 2 * time.Minute
	// calmAfterSteps and calmAfterFault are how long Verify waits before it records the depths. The model
	// requires little of a queue until then.
	calmAfterSteps, calmAfterFault = 900 * time.Millisecond, 3100 * time.Millisecond
)

// workload implements runner.Workload.
type workload struct {
	world    *runner.World
	broker   Broker
	prefix   string
	traits   model.Broker
	programs map[int]*program // by vhost number
}

// program is the driver, the steps and the violations of one vhost.
type program struct {
	*workload
	driver     *Driver
	steps      []ops.Step
	lossless   bool
	violations []model.Violation
	// erased and noticed are the results of model.NoticesErasure.
	erased, noticed bool
	replayedShare   float64 // see lockstep.Replay
}

// New returns the queue workload of a world. It runs on broker, or on side 0 if broker is nil.
// The names of its vhosts begin with prefix.
func New(world *runner.World, broker Broker, prefix string, traits model.Broker) runner.Workload {
	return &workload{world: world, broker: broker, prefix: prefix, traits: traits, programs: map[int]*program{}}
}

func (w *workload) Configure(int, *settings.Config) {}

// SetUp creates the vhosts that have steps. Without its vhost a program would check nothing.
func (w *workload) SetUp() bool {
	if w.broker == nil {
		w.broker = w.world.Clusters[0]
	}
	s := w.world.Schedule
	for _, step := range schedule.StepsOf[*ops.Step](s) {
		vhost := s.ProgramOf(step).Index
		if w.programs[vhost] == nil {
			w.programs[vhost] = &program{workload: w, driver: newDriver(w.world, w.broker, fmt.Sprint(w.prefix, vhost))}
			w.programs[vhost].lossless = slices.Contains(s.Lossless, vhost)
		}
		w.programs[vhost].steps = append(w.programs[vhost].steps, *step)
	}
	w.world.QueueLeader = func(program int, queue string) string {
		if p := w.programs[program]; p != nil { // shrinking may have removed the program
			return p.driver.leaderOf(queue)
		}
		return ""
	}
	return runner.All(w.programs, func(p *program) bool {
		return p.require(p.driver.tryCommand(ops.Step{Op: ops.AddVHost}))
	})
}

// require records the failure of a command that no fault has disturbed, and reports whether err is nil.
func (p *program) require(err error) bool {
	if err != nil {
		p.violations = append(p.violations, model.Violation{Property: model.Progress, Text: err.Error()})
	}
	return err == nil
}

func (w *workload) Start(step schedule.Step) (wait func()) {
	return w.programs[w.world.Schedule.ProgramOf(step).Index].driver.startStep(*step.(*ops.Step))
}

// Wait implements runner.Workload. Consumers keep running.
func (w *workload) Wait() {
	defer w.keepClearingQuotas()()
	for _, p := range w.programs {
		p.driver.runningSteps.Wait()
	}
}

// Verify records the depths of all queues, drains them and checks the histories.
func (w *workload) Verify() bool {
	w.awaitEndOfBlocks()
	calmAt := w.world.Now() + calmAfterSteps
	for _, f := range w.world.FaultsWithin(0) {
		calmAt = max(calmAt, f.To+calmAfterFault)
	}
	time.Sleep(calmAt - w.world.Now())
	return runner.All(w.programs, func(p *program) bool {
		if len(w.world.Clusters) > 0 { // RabbitMQ's statistics lag by seconds
			p.driver.recordLosses(p.driver.broker.Node(1))
			p.driver.recordDepths()
			p.driver.recordKeptExpired(w.world)
		}
		p.violations = p.replay()
		if len(p.violations) == 0 {
			p.violations = p.drainAll()
		}
		if len(p.violations) == 0 && p.lossless {
			p.driver.History(func(h *history.History) {
				p.noticed, p.erased = model.NoticesErasure(h, w.traits, rand.New(rand.NewPCG(w.world.Schedule.Seed, 0)).IntN)
			})
		}
		return len(p.violations) == 0
	})
}

// TearDown deletes the vhosts. The later check of the nodes' memory depends on that.
func (w *workload) TearDown(verified bool) {
	runner.All(w.programs, func(p *program) bool {
		err := p.driver.Close()
		return verified && p.require(err)
	})
}

func (w *workload) Report(result *search.Result) {
	for _, vhost := range slices.Sorted(maps.Keys(w.programs)) {
		p := w.programs[vhost]
		p.driver.History(func(h *history.History) {
			result.Messages += len(h.Messages)
			p.addLastingUses(h)
			p.addChangeUses(h)
			if len(p.violations) > 0 {
				result.Log += fmt.Sprintf("history of %s:\n%s\n", p.driver.name, h.Timeline())
			}
		})
		if w.world.Schedule.Lockstep {
			result.Replayed = append(result.Replayed, p.replayedShare)
		}
		result.AddErasure(p.noticed, p.erased)
		for _, v := range p.violations {
			result.Add(string(v.Property), p.driver.name+": "+v.Text)
		}
	}
}

// replay checks the history of a schedule in lockstep against the reference broker.
func (p *program) replay() (violations []model.Violation) {
	if !p.world.Schedule.Lockstep {
		return nil
	}
	changes := p.world.Clusters[0].LeaderChanges(p.driver.name)
	p.driver.History(func(h *history.History) {
		p.recordFaults(h)
		for _, at := range changes {
			h.LeaderChanges = append(h.LeaderChanges, at.Sub(p.world.Epoch))
		}
		var err error
		p.replayedShare, err = lockstep.Replay(h, p.world.Now())
		if err != nil {
			violations = []model.Violation{{Property: model.Obligation, Text: err.Error()}}
		}
	})
	return violations
}

// drainAll drains all queues. Queues that may be full are drained last, to check that they do not delay
// messages for other queues.
func (p *program) drainAll() []model.Violation {
	p.driver.BeginDrain()
	p.resumeQueues()
	queues, drainedLast := declaredQueues(p.steps)
	if len(drainedLast) > 0 {
		for _, s := range p.steps {
			// A commit that waits for a full queue holds its keys, and so delays the later messages of its source.
			if s.Op == ops.DeclareQueue && s.Args["x-group-header"] != nil && s.Args["x-atomic-transactions"] != nil {
				drainedLast[s.Queue] = true
			}
		}
		if violations := p.drain(queues, drainedLast, 0); len(violations) > 0 {
			if remaining := p.drain(queues, nil, 0); len(remaining) > 0 {
				return remaining
			}
			for i, v := range violations {
				violations[i] = model.Violation{Property: model.Progress, Text: "until the full queues were consumed, " + v.Text}
			}
			return violations
		}
	}
	return p.drain(queues, nil, runner.Milliseconds(p.world.Schedule.QuietMs))
}

// drain consumes queues until the history is valid and no message has arrived for the quiet time,
// or until no message has arrived for drainIdleMax.
func (p *program) drain(queues []string, undrained map[string]bool, quietPeriod time.Duration) (violations []model.Violation) {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return undrained[q] })
	start, lastDeliveryAt, deliveryCount := time.Now(), time.Now(), -1
	ticker := time.NewTicker(drainInterval)
	defer ticker.Stop()
	for wait := quietPeriod; ; <-ticker.C {
		if deliveryCount < 0 || time.Since(lastDeliveryAt) >= wait {
			p.driver.Drain(queues)
		}
		p.driver.History(func(h *history.History) {
			if len(h.Deliveries) != deliveryCount {
				deliveryCount, lastDeliveryAt, wait = len(h.Deliveries), time.Now(), max(quietPeriod, drainInterval)
			}
		})
		timedOut := time.Since(start) > drainMax
		if time.Since(lastDeliveryAt) < wait && !timedOut {
			continue
		}
		violations = p.checkHistory(undrained)
		if timedOut {
			violations = append(violations, model.Violation{Property: model.Uniqueness, Text: fmt.Sprint("deliveries went on for ", drainMax)})
		}
		if len(violations) == 0 || wait >= drainIdleMax || timedOut {
			return violations
		}
		wait = min(2*wait, drainIdleMax)
	}
}

func (p *program) checkHistory(undrained map[string]bool) (violations []model.Violation) {
	p.driver.History(func(h *history.History) {
		h.Undrained = undrained
		p.recordFaults(h)
		violations = model.Check(h, p.traits)
	})
	return violations
}

func (p *program) recordFaults(h *history.History) {
	h.Faults, h.Shortages, h.Clocks = nil, nil, p.world.Clocks[0]
	for _, f := range p.world.FaultsWithin(0) {
		record := history.Fault{Fault: f.Fault, Span: history.Span{From: f.From, To: f.To}, NodeNumber: f.Node, LosesData: f.LosesData}
		if f.Fault.Kind == fault.ShortDisk {
			h.Shortages = append(h.Shortages, record)
		} else {
			h.Faults = append(h.Faults, record)
		}
	}
}

// resumeQueues resumes the queues that may be paused. Resuming the others too would hide an earlier resume that
// had no effect.
func (p *program) resumeQueues() {
	var queues []string
	p.driver.History(func(h *history.History) {
		p.recordFaults(h)
		queues = model.MayEndPaused(h, p.traits)
	})
	for _, q := range queues {
		p.driver.runCommand(ops.Step{Op: ops.ResumeQueue, Queue: q})
	}
}

// declaredQueues returns the queues that a program declares, and those of them that may refuse messages.
func declaredQueues(steps []ops.Step) (queues []string, rejectingQueues map[string]bool) {
	declared, rejectingQueues := map[string]bool{}, map[string]bool{}
	for _, step := range steps {
		if step.Op == ops.DeclareQueue || step.SubscribesToExchange() {
			declared[step.Queue] = true
		}
		if step.Op == ops.Import {
			imported, _ := declaredQueues(step.Declarations())
			for _, q := range imported {
				declared[q] = true
			}
		}
	}
	for _, step := range steps {
		for q := range declared {
			byArgument, _ := step.Args.Text("x-overflow")
			byPolicy, _ := step.Args.Text("overflow")
			if strings.HasPrefix(byArgument, "reject") && step.Queue == q || strings.HasPrefix(byPolicy, "reject") && regexp.MustCompile(step.Pattern).MatchString(q) {
				rejectingQueues[q] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(declared)), rejectingQueues
}
