// Package driver executes the steps of the link workload on two simulated clusters, and records a
// history for each link.
package driver

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"warren/node/settings"
	"warren/test/sim/link/model"
	"warren/test/sim/link/ops"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

// workload implements runner.Workload.
type workload struct {
	*runner.World
	programs     map[int]*program // by program number; programs without steps are omitted
	nodes        [2][]int         // the node numbers of each side, including nodes that join later
	runningSteps sync.WaitGroup
	setUpErr     error

	mu sync.Mutex // guards the histories of all programs
}

// New returns a link workload that runs in world.
func New(world *runner.World) runner.Workload {
	w := &workload{World: world, programs: map[int]*program{}}
	for _, s := range schedule.StepsOf[*ops.Step](world.Schedule) {
		if w.programs[s.Program] == nil {
			w.programs[s.Program] = newProgram(w, world.Schedule.Links[s.Program], s.Program)
		}
	}
	world.LinkHost = func(program, side int) string {
		if p := w.programs[program]; p != nil {
			return p.lastLinkNode(side)
		}
		return ""
	}
	return w
}

// beginSpan returns a span that starts now and has not ended.
func (w *workload) beginSpan() model.Span { return model.Span{From: w.Now(), To: model.Never} }

// Configure wraps a node's network, to record the connections that its links open.
func (w *workload) Configure(side int, cfg *settings.Config) {
	cfg.Network = recordingNetwork{cfg.Network, w, side, cfg.Name}
}

// SetUp creates the links' user on both sides, and sets up each program.
func (w *workload) SetUp() bool {
	for side := range w.Clusters {
		w.nodes[side] = w.NodeNumbers(side)
		w.Clusters[side].ForbidInLog(linkPassword)
		w.setUpErr = w.apiRequest(side, 0, http.MethodPut, "/api/users/"+linkUser, jsonObject{"password": linkPassword, "tags": "administrator"}, nil)
		if w.setUpErr != nil {
			return false
		}
	}
	defer time.Sleep(runner.SetUpPause)
	return w.runPhase((*program).setUp)
}

func (w *workload) Start(step schedule.Step) (wait func()) {
	s := step.(*ops.Step)
	return w.programs[s.Program].startStep(*s)
}

func (w *workload) Wait() { w.runningSteps.Wait() }

// Verify checks that each link forwards its backlog and new messages, and then deletes its vhosts.
func (w *workload) Verify() bool {
	var faults []model.Fault
	for _, f := range w.Faults {
		faults = append(faults, model.Fault{Span: model.Span{From: f.From, To: f.To}, Fault: f.Fault, Side: f.Side, Between: f.Between, LosesData: f.LosesData})
	}
	for _, p := range w.programs {
		p.withHistory(func(h *model.History) { h.Faults = faults })
	}
	return w.runPhase((*program).verify)
}

// TearDown does nothing, because Verify stops all clients.
func (w *workload) TearDown(bool) {}

func (w *workload) Report(result *search.Result) {
	if w.setUpErr != nil {
		result.Add(model.Progress, w.setUpErr.Error())
	}
	for _, i := range slices.Sorted(maps.Keys(w.programs)) {
		w.programs[i].report(result)
	}
}

// runPhase runs a phase in all programs concurrently, and reports whether all succeeded.
func (w *workload) runPhase(phase func(*program) error) bool {
	return runner.All(w.programs, func(p *program) bool {
		p.phaseErr = phase(p)
		return p.phaseErr == nil
	})
}
