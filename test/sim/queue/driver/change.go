package driver

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
	"warren/test/sim/situation"
	"warren/test/sim/timeline"
)

// changeQueue sends a ChangeQueue or a FinishChange to the HTTP API.
func (d *Driver) changeQueue(node int, s ops.Step) error {
	path := "/api/warren/queues/" + d.name + "/" + s.Queue
	var body []byte
	if s.Op == ops.FinishChange {
		path += "/finish-change"
	} else {
		path += "/change"
		body, _ = json.Marshal(struct { // cannot fail for this value
			Set     ops.Table `json:"set,omitempty"`
			Unset   []string  `json:"unset,omitempty"`
			Durable bool      `json:"durable,omitempty"`
		}{s.Args, s.Unset, s.Durable})
	}

	_, err := d.doHTTP(node, http.MethodPost, path, body, adminUser, adminPassword)
	var status *statusError
	switch {
	case !errors.As(err, &status):
		return err
	case status.code == http.StatusNoContent:
		return nil
	case status.code == http.StatusNotFound: // the queue may have changed before its deletion, or expired by the change
		return err
	case status.code < http.StatusInternalServerError:
		return errors.Join(errNothingToDo, err)
	}
	return err
}

// addChangeUses records the kinds of change that have succeeded, and the responses to redeclarations after them.
func (p *program) addChangeUses(h *history.History) {
	declarations := map[string]ops.Step{} // if no queue is deleted, and each change has the outcome that its client saw
	changed := map[string]bool{}
	for _, r := range h.Requests {
		var states []string
		old, exists := declarations[r.Queue]
		switch {
		case r.Op == ops.ChangeQueue && r.Outcome == history.Unknown:
			states = []string{situation.InterruptedChange}
		case r.Op == ops.DeclareQueue && changed[r.Queue] && r.IsInequivalent():
			states = []string{situation.RefusedDeclaration}
		case r.Outcome != history.Done:
		case r.Op == ops.DeclareQueue && !exists:
			declarations[r.Queue] = r.Step
		case r.Op == ops.DeclareQueue && changed[r.Queue] && r.Compared() != old.Compared():
			states = []string{situation.FormerDeclaration}
		case r.Op == ops.FinishChange && changed[r.Queue]:
			states = []string{situation.FinishedChange}
		case r.Op == ops.ChangeQueue:
			declarations[r.Queue], _ = old.Changed(r.Step)
			changed[r.Queue], states = true, kindsOfChange(old, declarations[r.Queue])
		}

		for _, state := range states {
			p.world.AddUse(situation.Use{
				Span:     timeline.Span{From: r.From, To: r.To},
				Place:    situation.Place{VHost: p.driver.name, Queue: r.Queue},
				Features: []string{state},
			})
		}
	}
}

func kindsOfChange(old, changed ops.Step) []string {
	differs := func(name string) bool { return old.Args[name] != changed.Args[name] }
	hadPriorities := old.Args[ops.MaxPriority] != nil || old.Args["x-queue-type"] == "quorum"
	kinds := map[string]bool{
		situation.Changed:           true,
		situation.ChangedPriorities: differs(ops.MaxPriority),
		situation.ChangedRanks:      differs(ops.MaxPriority) && hadPriorities && changed.Args[ops.MaxPriority] != nil,
		situation.SingleActiveOn:    differs(ops.SingleActive) && old.Args[ops.SingleActive] == nil,
		situation.SingleActiveOff:   differs(ops.SingleActive) && old.Args[ops.SingleActive] != nil,
		situation.MadeDurable:       old.Transient && !changed.Transient,
	}
	return slices.DeleteFunc(situation.ChangeStates(), func(state string) bool { return !kinds[state] })
}
