// Package driver runs a link schedule on two simulated clusters, inside a bubble of testing/synctest.
package driver

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"warren/node"
	"warren/test/harness/fault"
	"warren/test/sim/cluster"
	"warren/test/sim/link/model"
	"warren/test/sim/link/ops"
	"warren/test/sim/network"
	"warren/test/sim/search"
)

// stepWait is how long the next step waits for a step of a client or an operator.
const stepWait = time.Second

// world is the state of one run.
type world struct {
	clusters []*cluster.Cluster
	nodes    [2][]int // the numbers of the nodes of each side, including future ones
	start    time.Time
	steps    sync.WaitGroup

	mu       sync.Mutex       // guards the rest, and the histories
	programs map[int]*program // complete before the first link starts
	between  []model.Fault
}

func (w *world) now() time.Duration { return time.Since(w.start) }

func (w *world) begin() model.Span { return model.Span{From: w.now(), To: model.Never} }

// Run performs a schedule, heals the clusters, consumes all queues, and judges the history of each program.
func Run(s *ops.Schedule) (result search.Result) {
	w := &world{start: time.Now(), programs: map[int]*program{}}
	for i, p := range s.Programs {
		if s.Used(i) {
			w.programs[i] = newProgram(w, p, i)
		}
	}
	if err := w.startClusters(s); err != nil {
		return search.Result{Violations: []search.Violation{{Property: model.Progress, Text: err.Error()}}}
	}
	defer cluster.StopAll(w.clusters)
	if err := w.perform(s.Steps); err != nil {
		result.Violations = []search.Violation{{Property: model.Progress, Text: err.Error()}}
	}
	for i := range s.Programs {
		if p := w.programs[i]; p != nil {
			p.report(&result)
		}
	}
	for side := range w.clusters {
		if len(result.Violations) == 0 {
			result.Violations = w.inspect(side)
		}
	}
	for side, c := range w.clusters {
		if len(result.Violations) > 0 {
			result.Log += fmt.Sprintf("side %d:\n%s", side, c.Log())
		}
	}
	return result
}

func (w *world) startClusters(s *ops.Schedule) (err error) {
	var configs []cluster.Config
	for side, c := range s.Clusters {
		configs = append(configs, cluster.Config{
			Seed: 2*s.Seed + uint64(side), Nodes: c.Nodes, Groups: c.Groups, Limits: c.Limits,
			Configure: func(cfg *node.Config) { cfg.Network = tap{cfg.Network, w, side, cfg.Name} },
		})
	}
	if w.clusters, err = cluster.StartAll(configs...); err != nil {
		return err
	}
	for side, c := range w.clusters {
		machines := c.Size()
		for _, step := range s.Steps {
			if step.Op == ops.Inject && step.Side == side {
				machines += map[fault.Kind]int{fault.Grow: 1, fault.Forget: 1, fault.Recover: machines}[step.Fault.Kind]
			}
		}
		for i := range machines {
			w.nodes[side] = append(w.nodes[side], c.Node(0)+i)
		}
	}
	return nil
}

// perform returns an error if the clusters fail. The programs record their own failures.
func (w *world) perform(steps []ops.Step) error {
	for side := range w.clusters {
		if err := w.request(side, 0, http.MethodPut, "/api/users/"+user, object{"password": password, "tags": "administrator"}, nil); err != nil {
			return err
		}
	}
	if !w.forAll((*program).setUp) {
		return nil
	}
	time.Sleep(400 * time.Millisecond) // after the pause, no fault can undo the set-up
	for _, s := range steps {
		time.Sleep(milliseconds(s.PauseMs))
		w.launch(s)
	}
	w.steps.Wait()
	for side, c := range w.clusters {
		if err := c.Heal(); err != nil {
			return fmt.Errorf("side %d: %w", side, err)
		}
	}
	w.recordFaults()
	w.forAll((*program).finish)
	return nil
}

// forAll runs a phase of all programs, and reports whether all have succeeded.
func (w *world) forAll(phase func(*program) error) (ok bool) {
	var all sync.WaitGroup
	for _, p := range w.programs {
		all.Go(func() { p.failure = phase(p) })
	}
	all.Wait()
	for _, p := range w.programs {
		if p.failure != nil {
			return false
		}
	}
	return true
}

// launch starts a step, and waits for it unless it is asynchronous.
func (w *world) launch(s ops.Step) {
	done, work, limit := make(chan struct{}), func() { w.inject(s) }, time.Hour
	if !s.IsFault() {
		work, limit = w.programs[s.Program].enqueue(s, done), stepWait
	}
	w.steps.Go(func() {
		defer close(done)
		work()
	})
	if !s.Async {
		select {
		case <-done:
		case <-time.After(limit):
		}
	}
}

func (w *world) inject(s ops.Step) {
	c, f := w.clusters[s.Side], s.Fault
	if s.Op == ops.Impair {
		w.impair(s)
		return
	}
	if p := w.programs[s.Program]; p != nil && s.AtHost {
		host := p.lastHost(s.Side)
		for i := range c.Size() {
			if c.Name(c.Node(i)) == host {
				f.Node = i
			}
		}
	}
	c.Inject(f)
}

func (w *world) impair(s ops.Step) {
	f, from, to := s.Fault, w.clusters[s.Side], w.clusters[1-s.Side]
	defect := map[fault.Kind]network.Impairment{
		fault.OneWay: {Cut: true}, fault.HoldLink: {Held: true}, fault.SlowLinks: {Latency: f.Amount},
		fault.LossyLinks: {Loss: float64(f.Percent) / 100}, fault.ResetLinks: {Reset: float64(f.Percent) / 100},
	}[f.Kind]
	began := w.now()
	defer from.Impair(to, defect)()
	if f.All {
		defer to.Impair(from, defect)()
	}
	if time.Sleep(f.Lasts); s.Reset {
		from.Reset(to)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.between = append(w.between, model.Fault{Span: model.Span{From: began, To: w.now()}, Fault: f, Side: s.Side, Between: true})
}

func (w *world) recordFaults() {
	all := slices.Clone(w.between)
	for side, c := range w.clusters {
		for _, d := range c.Disturbances() {
			f := model.Fault{Span: model.Span{From: d.From.Sub(w.start), To: w.now()}, Fault: d.Fault, Side: side, LosesData: d.LosesData}
			if !d.To.IsZero() {
				f.To = d.To.Sub(w.start)
			}
			all = append(all, f)
		}
	}
	for _, p := range w.programs {
		p.record(func(h *model.History) { h.Faults = all })
	}
}

// inspect returns the problems of a side whose vhosts have been deleted.
func (w *world) inspect(side int) (found []search.Violation) {
	problems := w.clusters[side].Inspect()
	if strings.Contains(w.clusters[side].Log(), password) {
		problems = append(problems, "the log contains a link's password")
	}
	for _, text := range problems {
		found = append(found, search.Violation{Property: "health", Text: fmt.Sprintf("side %d: %s", side, text)})
	}
	return found
}
