package definitions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	queueargs "warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// QueueUpdater changes an existing queue, and returns when the change is in effect.
type QueueUpdater func(ctx context.Context, vhost string, change mq.QueueChange) error

// QueueUpdate is a queue before and after a planned change.
type QueueUpdate struct{ Before, After *meta.Queue }

// plannedUpdate is the planned change of an existing queue.
type plannedUpdate struct {
	description string // names the queue
	differences string
	vhost       string
	change      mq.QueueChange
}

// planUpdate plans the change that gives an existing queue the declaration in the file.
func (p *Plan) planUpdate(r *record, q *meta.Queue) {
	key := objectKey{q.VHost, q.Name}
	if p.comparedQueues[key] { // the first entry wins, as for a new queue
		return
	}
	p.comparedQueues[key] = true

	r.checkSettings("arguments", "x-")
	change, err := queueargs.ChangeTo(q, p.readDeclarationOf(r, q))
	isUnchanged := len(change.Set) == 0 && len(change.Unset) == 0 && !change.Durable
	if err == nil && isUnchanged {
		return
	}

	var after *meta.Queue
	if err == nil {
		after, err = queueargs.ApplyChange(p.view, q, change)
	}
	if err != nil {
		p.errs.add(r.line, "%s: %v", r.description, err)
		return
	}

	var differences []string
	for _, d := range meta.CompareDeclarations(q.Durable, q.Args, after.Durable, after.Args) {
		differences = append(differences, d.String())
	}
	p.updates = append(p.updates, plannedUpdate{r.description, strings.Join(differences, ", "), q.VHost, change})
}

// readDeclarationOf returns the declaration that a file has for an existing queue. As for other objects, a field that
// the file omits keeps its value.
func (p *Plan) readDeclarationOf(r *record, q *meta.Queue) mq.QueueDeclare {
	present, _ := meta.CutGiven(q.Args)
	d := mq.QueueDeclare{Name: q.Name, Durable: r.flag("durable", q.Durable), AutoDelete: r.flag("auto_delete", q.AutoDelete), Args: present}
	if !r.has("arguments") {
		return d
	}

	d.Args = p.queueArguments(r, false)

	keepPresentTypes(d.Args, present)

	// The queue may have its type from the vhost's default, which the file need not repeat.
	kind, hasType := present.Get(queueTypeKey)
	if _, namesType := d.Args.Get(queueTypeKey); hasType && !namesType {
		d.Args = append(d.Args, mq.Field{Key: queueTypeKey, Value: kind})
	}
	return d
}

// keepPresentTypes gives the arguments in a file the types of equal present ones. JSON lacks some types, and an export of
// an object must still mean the object as it is.
func keepPresentTypes(args, present mq.Table) {
	presentValues := map[string]any{}
	for _, f := range slices.Backward(present) {
		presentValues[f.Key] = f.Value
	}

	for i, f := range args {
		if old, isSet := presentValues[f.Key]; isSet && sameJSON(string(api.FieldJSON(old)), api.FieldJSON(f.Value)) {
			args[i].Value = old
		}
	}
}

// applyUpdates changes one queue at a time, because a change may copy all messages of its queue.
func (p *Plan) applyUpdates(ctx context.Context) (applied int, err error) {
	for i, u := range p.updates {
		if err := p.updateQueue(ctx, u.vhost, u.change); err != nil {
			return i, fmt.Errorf("%s: %w", u.description, err)
		}
		p.appliedUpdates = i + 1
	}
	return len(p.updates), nil
}

// AppliedUpdates returns how many of the Updates, from the first, Apply has completed.
func (p *Plan) AppliedUpdates() int { return p.appliedUpdates }

// Updates describes the changes of existing queues, one line each.
func (p *Plan) Updates() (lines []string) {
	for _, u := range p.updates {
		lines = append(lines, u.description+": "+u.differences)
	}
	return lines
}

// UpdatesQueue reports whether Apply would change an existing queue.
func (p *Plan) UpdatesQueue(vhost, name string) bool {
	return slices.ContainsFunc(p.updates, func(u plannedUpdate) bool { return u.vhost == vhost && u.change.Name == name })
}

// PreviewUpdates returns the changes of existing queues, and the metadata that they would meet: by then, the import has
// set its policies, and declared the destinations of dead letters. It changes nothing.
func (p *Plan) PreviewUpdates(ctx context.Context) (next *meta.View, updates []QueueUpdate, err error) {
	next = p.view
	for _, op := range p.opsBeforeUpdates() {
		if err := ctx.Err(); err != nil {
			return nil, nil, err
		}

		// An object that this simplified declaration fails to create only makes the preview more cautious.
		next, _ = next.With(op)
	}

	for _, u := range p.updates {
		before := next.Queue(u.vhost, u.change.Name)
		after, err := queueargs.ApplyChange(next, before, u.change)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", u.description, err)
		}
		updates = append(updates, QueueUpdate{before, after})
	}
	return next, updates, nil
}

// opsBeforeUpdates returns the policies of the vhosts that have updates, and as much of their new objects as routing needs.
func (p *Plan) opsBeforeUpdates() (ops []meta.Op) {
	hasUpdates := map[string]bool{}
	for _, u := range p.updates {
		hasUpdates[u.vhost] = true
	}

	for _, policy := range p.Policies() {
		if hasUpdates[policy.VHost] {
			ops = append(ops, meta.PolicySet{Policy: policy})
		}
	}

	var anyGroup mq.GroupID
	for _, g := range p.view.Groups() {
		if !g.ID.Streams() {
			anyGroup = cmp.Or(anyGroup, g.ID)
		}
	}

	for _, x := range slices.Concat(p.exchanges, p.queues, p.bindings) {
		if !hasUpdates[x.vhost] {
			continue
		}
		switch op := x.op.(type) {
		case mq.ExchangeDeclare:
			ops = append(ops, meta.ExchangeDeclare{VHost: x.vhost, Name: op.Name, Type: op.Type, Durable: op.Durable, Args: op.Args})
		case mq.QueueDeclare:
			ops = append(ops, meta.QueueDeclare{VHost: x.vhost, Name: op.Name, Durable: true, Group: anyGroup})
		case mq.QueueBind:
			ops = append(ops, meta.Bind{Binding: meta.Binding{VHost: x.vhost, Source: op.Exchange, Destination: op.Queue, Key: op.RoutingKey}})
		case mq.ExchangeBind:
			ops = append(ops, meta.Bind{Binding: meta.Binding{VHost: x.vhost, Source: op.Source, Destination: op.Destination, ToExchange: true, Key: op.RoutingKey}})
		}
	}
	return ops
}
