package runner

import (
	"warren/test/sim/schedule"
	"warren/test/sim/situation"
	"warren/test/sim/timeline"
)

// Using returns a function that calls work, and records that the features of a step are in use meanwhile.
// An empty queue stands for any queue of the vhost.
func (w *World) Using(step schedule.Step, vhost, queue string, work func()) func() {
	return func() {
		from := w.Now()
		work()
		w.AddUse(situation.Use{
			Span:     timeline.Span{From: from, To: w.Now()},
			Place:    situation.Place{VHost: vhost, Queue: queue},
			Features: situation.FeaturesOfStep(w.Schedule, step),
		})
	}
}

// AddUse records a period in which features were in use.
func (w *World) AddUse(u situation.Use) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uses = append(w.uses, u)
}

// situations returns the situations that the run has reached, on either side.
func (w *World) situations() []string {
	var events []situation.Event
	for _, c := range w.Clusters {
		events = append(events, c.Events()...)
		for _, p := range c.PagedPeriods() {
			w.AddUse(situation.Use{Span: timeline.Span{From: p.From.Sub(w.Epoch), To: p.To.Sub(w.Epoch)}, Features: []string{situation.Paged}})
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return situation.Reached(w.Epoch, w.uses, events)
}
