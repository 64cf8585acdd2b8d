package driver

import (
	"regexp"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
	"warren/test/sim/situation"
	"warren/test/sim/timeline"
)

// addLastingUses records the features that stay in use after their step: those of consumers, of stored messages,
// and of the settings of queues and exchanges. A setting counts only while messages still pass through its object,
// because the model could not notice its loss afterwards.
func (p *program) addLastingUses(h *history.History) {
	for _, c := range h.Consumers {
		p.addUse(c.Start.Queue, c.Start.To, c.End.From, c.Start.Step, p.world.Schedule.Clients[c.Start.Client])
	}
	for _, b := range h.Blocks {
		p.world.AddUse(situation.Use{
			Span:     timeline.Span{From: b.From, To: b.To},
			Place:    situation.Place{VHost: p.driver.name},
			Features: []string{situation.Blocked},
		})
	}
	lastDelivery, lastPublish := map[string]history.Time{}, map[string]history.Time{}
	for _, m := range h.Messages {
		lastPublish[m.Exchange] = m.From
	}
	for _, d := range h.Deliveries {
		lastDelivery[d.Request.Queue] = d.At
		for _, death := range d.Deaths {
			lastDelivery[death.Queue] = d.At
		}
		if d.Message >= 0 && d.Message < len(h.Messages) {
			m := h.Messages[d.Message]
			p.addUse(d.Request.Queue, m.From, d.At, m.Message)
		}
	}
	for i, r := range h.Requests {
		if r.Outcome != history.Done {
			continue
		}
		settings, end := r.Step, undoneAt(r, h.Requests[i+1:])
		settings.Op = "" // the operation itself is over
		switch r.Op {
		case ops.DeclareQueue, ops.ChangeQueue:
			p.addUse(r.Queue, r.To, min(end, lastDelivery[r.Queue]), settings)
		case ops.PauseQueue:
			p.addUse(r.Queue, r.To, min(end, lastDelivery[r.Queue]), r.Step)
		case ops.DeclareExchange, ops.Bind:
			p.addUse(r.ToQueue, r.To, min(end, lastPublish[r.Exchange]), settings)
		case ops.SetPolicy, ops.SetOperatorPolicy:
			pattern := regexp.MustCompile(r.Pattern)
			for queue, last := range lastDelivery {
				if pattern.MatchString(queue) {
					p.addUse(queue, r.To, min(end, last), settings)
				}
			}
		}
	}
}

// undoneAt returns when one of the later requests ends the effect of r.
func undoneAt(r *history.Request, later []*history.Request) history.Time {
	undo := map[ops.Op]ops.Op{
		ops.DeclareQueue:      ops.DeleteQueue,
		ops.PauseQueue:        ops.ResumeQueue,
		ops.DeclareExchange:   ops.DeleteExchange,
		ops.Bind:              ops.Unbind,
		ops.SetPolicy:         ops.ClearPolicy,
		ops.SetOperatorPolicy: ops.ClearOperatorPolicy,
	}[r.Op]
	for _, l := range later {
		sameObject := l.Queue == r.Queue && l.Exchange == r.Exchange && l.ToQueue == r.ToQueue && l.Name == r.Name
		if l.Op == undo && sameObject && l.Outcome != history.Refused {
			return l.From
		}
	}
	return history.Never
}

func (p *program) addUse(queue string, from, to history.Time, structs ...any) {
	features := situation.Features(structs...)
	if from < to && len(features) > 0 {
		p.world.AddUse(situation.Use{
			Span:     timeline.Span{From: from, To: to},
			Place:    situation.Place{VHost: p.driver.name, Queue: queue},
			Features: features,
		})
	}
}
