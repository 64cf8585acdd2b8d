package resource

import (
	"cmp"
	"net/url"
	"path"
	"slices"

	"warren/fsm/meta"
	"warren/management/column"
	"warren/management/definitions"
	"warren/mq"
)

func bindingRoutes() []route {
	return []route{
		{"GET /api/bindings", operators, func(q *request) (any, error) { return q.listBindings(q.accessibleVHosts()) }},
		{"GET /api/bindings/{vhost}", operators, func(q *request) (any, error) {
			return q.listBindings([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
		}},
		{"GET /api/exchanges/{vhost}/{exchange}/bindings/source", operators, listBindingsFromExchange},
		{"GET /api/exchanges/{vhost}/{exchange}/bindings/destination", operators, listBindingsToExchange},
		{"GET /api/queues/{vhost}/{queue}/bindings", operators, listBindingsToQueue},
		{"GET /api/bindings/{vhost}/e/{source}/q/{queue}", operators, listBindingsBetween},
		{"POST /api/bindings/{vhost}/e/{source}/q/{queue}", operators, withLoaded((*request).parseBody, postBinding)},
		{"GET /api/bindings/{vhost}/e/{source}/q/{queue}/{key}", operators, withLoaded((*request).bindingFromPath, showBinding)},
		{"DELETE /api/bindings/{vhost}/e/{source}/q/{queue}/{key}", operators, deleteBinding},
		{"GET /api/bindings/{vhost}/e/{source}/e/{destination}", operators, listBindingsBetween},
		{"POST /api/bindings/{vhost}/e/{source}/e/{destination}", operators, withLoaded((*request).parseBody, postBinding)},
		{"GET /api/bindings/{vhost}/e/{source}/e/{destination}/{key}", operators, withLoaded((*request).bindingFromPath, showBinding)},
		{"DELETE /api/bindings/{vhost}/e/{source}/e/{destination}/{key}", operators, deleteBinding},
	}
}

// bindingListResponse lists bindings. They must include all siblings of each; see propertiesKey.
func (q *request) bindingListResponse(bindings []*meta.Binding) (any, error) {
	slices.SortStableFunc(bindings, compareBindings)
	sorted := slices.Clone(bindings) // the list filters and sorts its own

	return simpleList(q, bindings, func(b *meta.Binding) string { return b.Source }, func(b *meta.Binding) object {
		return bindingObject(b, func(routingKey string) bool {
			sibling := *b
			sibling.Key = routingKey
			_, found := slices.BinarySearchFunc(sorted, &sibling, compareBindings)
			return found
		})
	})
}

func compareBindings(a, b *meta.Binding) int {
	return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key))
}

// defaultBinding returns a queue's implicit binding from the default exchange.
func defaultBinding(x *meta.Queue) *meta.Binding {
	return &meta.Binding{VHost: x.VHost, Destination: x.Name, Key: x.Name}
}

func (q *request) listBindings(vhosts []*meta.VHost) (any, error) {
	var bindings []*meta.Binding
	for _, h := range vhosts {
		for x := range q.view.EachQueue(h.Name) {
			bindings = append(bindings, defaultBinding(x))
		}
		for b := range q.view.EachBinding(h.Name) {
			bindings = append(bindings, b)
		}
	}
	return q.bindingListResponse(bindings)
}

// As in RabbitMQ, listing the bindings of a missing object returns an empty list.

func listBindingsFromExchange(q *request) (any, error) {
	x, err := q.exchangeFromPath("exchange")
	if err != nil {
		return q.bindingListResponse(nil)
	}
	var bindings []*meta.Binding
	if x.Name == "" {
		for queue := range q.view.EachQueue(x.VHost) {
			bindings = append(bindings, defaultBinding(queue))
		}
	}
	for b := range q.view.BindingsFrom(x.VHost, x.Name) {
		bindings = append(bindings, b)
	}
	return q.bindingListResponse(bindings)
}

func listBindingsToExchange(q *request) (any, error) {
	x, err := q.exchangeFromPath("exchange")
	if err != nil {
		return q.bindingListResponse(nil)
	}
	var bindings []*meta.Binding
	for b := range q.view.BindingsToExchange(x.VHost, x.Name) {
		bindings = append(bindings, b)
	}
	return q.bindingListResponse(bindings)
}

func listBindingsToQueue(q *request) (any, error) {
	x, err := q.queueFromPath()
	if err != nil {
		return q.bindingListResponse(nil)
	}
	bindings := []*meta.Binding{defaultBinding(x)}
	for b := range q.view.BindingsToQueue(x.VHost, x.Name) {
		bindings = append(bindings, b)
	}
	return q.bindingListResponse(bindings)
}

// bindingsFromPath returns the bindings from the source in the path to its destination.
func (q *request) bindingsFromPath() (bindings []*meta.Binding) {
	source, err := q.exchangeFromPath("source")
	if err != nil {
		return nil
	}
	if name := q.PathValue("queue"); name != "" {
		destination, err := q.queueFromPath()
		if err != nil {
			return nil
		}
		if source.Name == "" {
			return []*meta.Binding{defaultBinding(destination)}
		}
		for b := range q.view.BindingsToQueue(destination.VHost, destination.Name) {
			if b.Source == source.Name {
				bindings = append(bindings, b)
			}
		}
		return bindings
	}
	destination, err := q.exchangeFromPath("destination")
	if err != nil {
		return nil
	}
	for b := range q.view.BindingsToExchange(destination.VHost, destination.Name) {
		if b.Source == source.Name {
			bindings = append(bindings, b)
		}
	}
	return bindings
}

func listBindingsBetween(q *request) (any, error) { return q.bindingListResponse(q.bindingsFromPath()) }

func bindingObject(b *meta.Binding, hasSibling func(routingKey string) bool) object {
	return column.Bindings.Object(column.Binding{Binding: b, PropertiesKey: propertiesKey(b, hasSibling)})
}

// bindingFromPath returns the binding that the path names by its properties key.
func (q *request) bindingFromPath() (*meta.Binding, error) {
	b := findByPropertiesKey(q.bindingsFromPath(), q.PathValue("key"), path.Base(q.URL.EscapedPath()))
	if b == nil {
		return nil, notFound()
	}
	return b, nil
}

// hasBindingWithKey reports whether a binding from the source in the path to its destination has a routing key.
func (q *request) hasBindingWithKey(routingKey string) bool {
	return slices.ContainsFunc(q.bindingsFromPath(), func(b *meta.Binding) bool { return b.Key == routingKey })
}

func showBinding(q *request, b *meta.Binding) (any, error) {
	return objectResponse(q, bindingObject(b, q.hasBindingWithKey))
}

func postBinding(q *request, body *definitions.Object) (any, error) {
	key, args := body.ShortString("routing_key"), body.Table("arguments")
	if err := body.Err(); err != nil {
		return nil, err
	}
	source := q.exchangeName("source")
	var op mq.Op = mq.ExchangeBind{Destination: q.PathValue("destination"), Source: source, RoutingKey: key, Args: args}
	if name := q.PathValue("queue"); name != "" {
		op = mq.QueueBind{Queue: name, Exchange: source, RoutingKey: key, Args: args}
	}
	if err := q.changeAsUser(q.PathValue("vhost"), op); err != nil {
		return nil, err
	}
	destination := cmp.Or(q.PathValue("queue"), q.PathValue("destination"))
	listedKey := propertiesKey(&meta.Binding{Key: key, Args: args}, q.hasBindingWithKey)
	return createdResponse{url.PathEscape(destination) + "/" + url.QueryEscape(listedKey)}, nil
}

func deleteBinding(q *request) (any, error) {
	b, err := q.bindingFromPath()
	if err != nil {
		return nil, err
	}
	var op mq.Op = mq.QueueUnbind{Queue: b.Destination, Exchange: b.Source, RoutingKey: b.Key, Args: b.Args}
	if b.ToExchange {
		op = mq.ExchangeUnbind{Destination: b.Destination, Source: b.Source, RoutingKey: b.Key, Args: b.Args}
	}
	err = q.changeAsUser(b.VHost, op)
	return nil, err
}
