package sim

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"warren/test/harness/fault"
	client "warren/test/sim/queue/driver"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/model"
	schedule "warren/test/sim/queue/ops"
	"warren/test/sim/search"
)

const (
	// drainStep is the interval at which the drain looks for new deliveries.
	drainStep = 250 * time.Millisecond
	// drainPatience is how long the drain waits for a missing message after the last delivery.
	// A refused dead letter is retried every 5 s.
	drainPatience = 20 * time.Second
	// drainMax ends the drain of a broker that delivers without end.
	drainMax = 2 * time.Minute
)

// System is a broker that a schedule runs on.
type System interface {
	client.Broker
	// Heal returns when the broker has recovered from all faults.
	Heal() error
	Disturbances() []fault.Disturbance
	// Inspect returns the problems of a broker that has no messages left.
	Inspect() []string
	Log() string
}

// run is the program of one vhost.
type run struct {
	system System
	traits model.Broker
	name   string
	start  time.Time
	steps  []schedule.Step
	quiet  time.Duration
	driver *client.Driver
	found  []search.Violation
}

// Run performs a schedule, heals the system, consumes all queues, and judges the history of each
// vhost. The names of the vhosts begin with prefix.
func Run(system System, traits model.Broker, s *schedule.Schedule, prefix string) (result search.Result) {
	runs, start := map[int]*run{}, time.Now()
	for _, vhost := range s.VHosts() {
		name := fmt.Sprint(prefix, vhost)
		runs[vhost] = &run{
			system: system, traits: traits, name: name, start: start,
			quiet: time.Duration(s.QuietMs) * time.Millisecond, driver: client.New(system, s, name, start),
		}
	}
	forAll(runs, func(r *run) { r.driver.Open() })
	for _, step := range s.Steps {
		r := runs[s.Clients[step.Client].VHost]
		r.steps = append(r.steps, step)
		r.driver.Perform(step)
	}
	forAll(runs, func(r *run) { r.driver.Wait() })
	if err := system.Heal(); err != nil {
		result.Violations = []search.Violation{{Property: string(model.Progress), Text: err.Error()}}
	} else {
		forAll(runs, func(r *run) { r.found = r.drainAll() })
	}
	forAll(runs, func(r *run) { r.driver.Close() })
	for _, vhost := range s.VHosts() {
		runs[vhost].report(&result)
	}
	if len(result.Violations) == 0 {
		for _, text := range system.Inspect() {
			result.Violations = append(result.Violations, search.Violation{Property: "health", Text: text})
		}
	}
	if len(result.Violations) > 0 {
		result.Log += system.Log()
	}
	return result
}

func forAll(runs map[int]*run, do func(*run)) {
	var all sync.WaitGroup
	for _, r := range runs {
		all.Go(func() { do(r) })
	}
	all.Wait()
}

// report adds the messages and the violations of a vhost to a result, and its history if it has any.
func (r *run) report(result *search.Result) {
	r.driver.History(func(h *history.History) {
		if result.Messages += len(h.Messages); len(r.found) > 0 {
			result.Log += fmt.Sprintf("history of %s:\n%s\n", r.name, h.Timeline())
		}
	})
	for _, v := range r.found {
		result.Violations = append(result.Violations, search.Violation{Property: v.Property, Text: r.name + ": " + v.Text})
	}
}

// drainAll consumes the queues that may be full last: they must not delay messages for other queues.
func (r *run) drainAll() []search.Violation {
	r.driver.BeginDrain()
	queues, refusing := queuesOf(r.steps)
	if len(refusing) > 0 {
		if found := r.drain(queues, refusing, 0); len(found) > 0 {
			if again := r.drain(queues, nil, 0); len(again) > 0 {
				return again
			}
			for i, v := range found {
				found[i] = search.Violation{Property: string(model.Progress), Text: "until the full queues were consumed, " + v.Text}
			}
			return found
		}
	}
	return r.drain(queues, nil, r.quiet)
}

// drain consumes queues until the history is right and no message has arrived for the quiet time,
// or until no message has arrived for drainPatience.
func (r *run) drain(queues []string, undrained map[string]bool, quiet time.Duration) (found []search.Violation) {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return undrained[q] })
	began, changed, seen := time.Now(), time.Now(), -1
	ticker := time.NewTicker(drainStep)
	defer ticker.Stop()
	for wait := quiet; ; <-ticker.C {
		if seen < 0 || time.Since(changed) >= wait {
			r.driver.Drain(queues)
		}
		r.driver.History(func(h *history.History) {
			if len(h.Deliveries) != seen {
				seen, changed, wait = len(h.Deliveries), time.Now(), max(quiet, drainStep)
			}
		})
		endless := time.Since(began) > drainMax
		if time.Since(changed) < wait && !endless {
			continue
		}
		if found = r.judge(undrained); endless {
			found = append(found, search.Violation{Property: string(model.Uniqueness), Text: fmt.Sprint("deliveries went on for ", drainMax)})
		}
		if len(found) == 0 || wait >= drainPatience || endless {
			return found
		}
		wait = min(2*wait, drainPatience)
	}
}

func (r *run) judge(undrained map[string]bool) (found []search.Violation) {
	disturbances := r.system.Disturbances()
	r.driver.History(func(h *history.History) {
		h.Undrained, h.Faults = undrained, nil
		for _, d := range disturbances {
			lasted := history.Span{From: d.From.Sub(r.start), To: d.To.Sub(r.start)}
			h.Faults = append(h.Faults, history.Fault{Fault: d.Fault, Span: lasted, LosesData: d.LosesData, ClockShift: d.ClockShift})
		}
		for _, v := range model.Check(h, r.traits) {
			found = append(found, search.Violation{Property: string(v.Property), Text: v.Text})
		}
	})
	return found
}

// queuesOf returns the queues that a program declares, and those of them that may refuse messages.
func queuesOf(steps []schedule.Step) (queues []string, refusing map[string]bool) {
	declared, refusing := map[string]bool{}, map[string]bool{}
	for _, step := range steps {
		if step.Op == schedule.DeclareQueue || step.SubscribesToExchange() {
			declared[step.Queue] = true
		}
		if step.Op == schedule.Import {
			imported, _ := queuesOf(step.Declarations())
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
				refusing[q] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(declared)), refusing
}
