package definitions

import (
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// planBinding plans a binding. The binding is validated against its source and destination as they will be
// after the import.
func (p *Plan) planBinding(r *record) {
	b := meta.Binding{Source: r.text("source", ""), Destination: r.requiredText("destination"), VHost: p.requireVHost(r)}
	r.description = fmt.Sprintf("binding from '%s' to '%s' in vhost '%s'", b.Source, b.Destination, b.VHost)
	if b.Source == "" {
		return // every queue is implicitly bound to the default exchange
	}
	b.Key, b.Args = r.shortString("routing_key"), p.readArguments(r)
	var op mq.Op
	var q *meta.Queue
	var hasDestination bool
	switch destination := (objectKey{b.VHost, b.Destination}); r.text("destination_type", "queue") {
	case "queue":
		op, q = mq.QueueBind{Queue: b.Destination, Exchange: b.Source, RoutingKey: b.Key, Args: b.Args}, p.findQueue(destination)
		hasDestination = q != nil
	case "exchange":
		op = mq.ExchangeBind{Source: b.Source, Destination: b.Destination, RoutingKey: b.Key, Args: b.Args}
		b.ToExchange, hasDestination = true, p.findExchange(destination) != nil
	default:
		r.addTypeError("destination_type", "queue or exchange")
		return
	}
	x := p.findExchange(objectKey{b.VHost, b.Source})
	if x == nil || !hasDestination {
		missing := b.Destination
		if hasDestination {
			missing = b.Source
		}
		p.recordSkipped(r, "%s: '%s' does not exist and is not created by this import", r.description, missing)
		return
	}
	if err := p.cluster.CheckBinding(x, &b, q); err != nil {
		p.errs.add(r.line, "%s: %v", r.description, err)
		return
	}
	if b.Key != "" {
		r.description += fmt.Sprintf(" with routing key '%s'", b.Key)
	}
	p.bindings = append(p.bindings, plannedOp{description: r.description, vhost: b.VHost, op: op, exists: p.view.HasBinding(b)})
}

// findQueue returns the existing or planned queue with a key, or nil.
func (p *Plan) findQueue(key objectKey) *meta.Queue {
	if op, ok := p.plannedQueues[key].(mq.QueueDeclare); ok {
		return &meta.Queue{VHost: key.vhost, Name: key.name, Args: op.Args}
	}
	return p.view.Queue(key.vhost, key.name)
}

// findExchange returns the existing, planned or predeclared exchange with a key, or nil.
func (p *Plan) findExchange(key objectKey) *meta.Exchange {
	if op, ok := p.plannedExchanges[key].(mq.ExchangeDeclare); ok {
		return &meta.Exchange{VHost: key.vhost, Name: key.name, Type: op.Type, Args: op.Args}
	}
	if x := p.view.Exchange(key.vhost, key.name); x != nil {
		return x
	}
	predeclared := meta.PredeclaredExchanges(key.vhost)
	if i := slices.IndexFunc(predeclared, func(x meta.ExchangeDeclare) bool { return x.Name == key.name }); i >= 0 {
		return &meta.Exchange{VHost: key.vhost, Name: key.name, Type: predeclared[i].Type}
	}
	return nil
}
