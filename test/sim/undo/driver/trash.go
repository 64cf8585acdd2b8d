package driver

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"warren/test/sim/runner"
	"warren/test/sim/situation"
	"warren/test/sim/undo/model"
	"warren/test/sim/undo/ops"
)

// listing is the response to GET /api/warren/trash.
type listing struct {
	RetentionMs int64 `json:"retention_ms"`
	Unavailable []any `json:"unavailable_groups"`
	Entries     []listedEntry
}

type listedEntry struct {
	ID, Kind, VHost, Name string
	RemovedAt             int64 `json:"removed_at"`
	Messages              int
	Undoing               bool

	record *model.Entry
}

// listTrash returns the entries of the program's vhost, and records them.
func (p *program) listTrash(node int) (l listing, _ error) {
	startedAt := p.Now()
	if err := p.request(node, http.MethodGet, "/api/warren/trash", nil, &l); err != nil {
		return l, err
	}

	l.Entries = slices.DeleteFunc(l.Entries, func(e listedEntry) bool { return e.VHost != p.vhost })
	p.record(func(h *model.History) {
		for i := range l.Entries {
			p.recordEntry(h, &l.Entries[i], startedAt)
		}
	})
	return l, nil
}

func (p *program) recordEntry(h *model.History, listed *listedEntry, listedAt time.Duration) {
	i := slices.IndexFunc(h.Entries, func(e *model.Entry) bool { return e.ID == listed.ID })
	if i < 0 {
		i = len(h.Entries)
		h.Entries = append(h.Entries, &model.Entry{ID: listed.ID, Kind: listed.Kind, Name: listed.Name, At: time.UnixMilli(listed.RemovedAt).Sub(p.Epoch)})
	}

	e := h.Entries[i]
	listed.record, e.Messages = e, max(e.Messages, listed.Messages)
	if listed.Messages > 0 {
		e.LastKept = listedAt
	}
	if listed.Undoing {
		e.LastUndoing = listedAt
	}
}

// selectEntry returns the entry of an undo or an erasure, or nil if there is none.
func (p *program) selectEntry(s ops.Step) (e *model.Entry) {
	p.record(func(*model.History) { e = p.previous })
	if s.Again && e != nil {
		return e
	}

	l, err := p.listTrash(s.Node)
	if err != nil || len(l.Entries) == 0 {
		return nil
	}

	e = l.Entries[s.Entry%len(l.Entries)].record
	p.record(func(*model.History) { p.previous = e })
	return e
}

func (p *program) undo(c *model.Command) error {
	// Only the messages of queues can go elsewhere.
	isOfVHost := c.Entry.Kind == model.DeletedVHost
	if isOfVHost || c.Entry.Name == ops.Delayed {
		c.Step.ToQueue = ""
	}

	body := map[string]any{"to": c.Step.ToQueue, "force": c.Step.Force, "join_vhost": isOfVHost}
	return p.recall(c, "/api/warren/trash/"+c.Entry.ID+"/undo", body)
}

func (p *program) replay(c *model.Command) error {
	s := c.Step
	c.Period = span(c.From-runner.Milliseconds(s.SinceMs), model.Never)
	body := map[string]any{"to": s.ToQueue, "force": s.Force, "since": p.Epoch.Add(c.Period.From).UnixMilli()}

	if s.UntilMs > 0 {
		c.Period.To = c.From - runner.Milliseconds(s.UntilMs)
		body["until"] = p.Epoch.Add(c.Period.To).UnixMilli()
	}
	return p.recall(c, "/api/warren/queues/"+p.vhost+"/"+s.Queue+"/replay", body)
}

// recall starts an undo or a replay.
func (p *program) recall(c *model.Command, path string, body map[string]any) error {
	var response struct{ Messages, Remaining int }
	err := p.request(c.Step.Node, http.MethodPost, path, body, &response)
	c.Continues = response.Remaining > 0

	if err == nil && response.Messages > 0 && !p.isVerifying {
		state := map[ops.Op]string{ops.Undo: situation.Undone, ops.Replay: situation.Replayed}[c.Step.Op]
		source := c.Step.Queue
		if c.Entry != nil && c.Entry.Kind != model.DeletedVHost {
			source = c.Entry.Name
		}
		p.addUse(state, source, c.From, p.Now())
	}
	return err
}

// addUses records when queues had messages in the trash, and the undos that outlasted their requests.
func (p *program) addUses() {
	for _, e := range p.history.Entries {
		if e.Messages > 0 && !strings.HasSuffix(e.Kind, "_queue") && ops.IsWorkQueue(e.Name) {
			p.addUse(situation.Kept, e.Name, e.At, e.LastKept)
		}
	}

	for _, c := range p.history.Commands {
		if c.Step.Op == ops.Undo && c.Continues && c.Entry.LastUndoing > c.To {
			p.addUse(situation.Undone, c.Entry.Name, c.From, c.Entry.LastUndoing)
		}
	}
}

func (p *program) addUse(state, queue string, from, to time.Duration) {
	p.AddUse(situation.Use{Span: span(from, to), Place: situation.Place{VHost: p.vhost, Queue: queue}, Features: []string{state}})
}
