package resource

import (
	"cmp"
	"hash/fnv"
	"net/url"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

func bindingRoutes() []route {
	return []route{
		{"GET /api/bindings", operators, func(q *request) (any, error) { return q.bindingsOf(q.accessibleVHosts()) }},
		{"GET /api/bindings/{vhost}", operators, func(q *request) (any, error) {
			return q.bindingsOf([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
		}},
		{"GET /api/exchanges/{vhost}/{exchange}/bindings/source", operators, bindingsFrom},
		{"GET /api/exchanges/{vhost}/{exchange}/bindings/destination", operators, bindingsToExchange},
		{"GET /api/queues/{vhost}/{queue}/bindings", operators, bindingsToQueue},
		{"GET /api/bindings/{vhost}/e/{source}/q/{queue}", operators, bindingsBetween},
		{"POST /api/bindings/{vhost}/e/{source}/q/{queue}", operators, with((*request).body, postBinding)},
		{"GET /api/bindings/{vhost}/e/{source}/q/{queue}/{key}", operators, with((*request).binding, showBinding)},
		{"DELETE /api/bindings/{vhost}/e/{source}/q/{queue}/{key}", operators, deleteBinding},
		{"GET /api/bindings/{vhost}/e/{source}/e/{destination}", operators, bindingsBetween},
		{"POST /api/bindings/{vhost}/e/{source}/e/{destination}", operators, with((*request).body, postBinding)},
		{"GET /api/bindings/{vhost}/e/{source}/e/{destination}/{key}", operators, with((*request).binding, showBinding)},
		{"DELETE /api/bindings/{vhost}/e/{source}/e/{destination}/{key}", operators, deleteBinding},
	}
}

func (q *request) bindingList(all []*meta.Binding) (any, error) {
	sortby.StableFunc(all, func(a, b *meta.Binding) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key))
	})
	return simpleList(q, all, func(b *meta.Binding) string { return b.Source }, bindingObject)
}

// defaultBinding returns a queue's implicit binding from the default exchange.
func defaultBinding(x *meta.Queue) *meta.Binding {
	return &meta.Binding{VHost: x.VHost, Destination: x.Name, Key: x.Name}
}

func (q *request) bindingsOf(vhosts []*meta.VHost) (any, error) {
	var all []*meta.Binding
	for _, h := range vhosts {
		for x := range q.view.EachQueue(h.Name) {
			all = append(all, defaultBinding(x))
		}
		for b := range q.view.EachBinding(h.Name) {
			all = append(all, b)
		}
	}
	return q.bindingList(all)
}

// As in RabbitMQ, listing the bindings of a missing object returns an empty list.

func bindingsFrom(q *request) (any, error) {
	x, err := q.exchange("exchange")
	if err != nil {
		return q.bindingList(nil)
	}
	var all []*meta.Binding
	if x.Name == "" {
		for queue := range q.view.EachQueue(x.VHost) {
			all = append(all, defaultBinding(queue))
		}
	}
	for b := range q.view.BindingsFrom(x.VHost, x.Name) {
		all = append(all, b)
	}
	return q.bindingList(all)
}

func bindingsToExchange(q *request) (any, error) {
	x, err := q.exchange("exchange")
	if err != nil {
		return q.bindingList(nil)
	}
	var all []*meta.Binding
	for b := range q.view.BindingsToExchange(x.VHost, x.Name) {
		all = append(all, b)
	}
	return q.bindingList(all)
}

func bindingsToQueue(q *request) (any, error) {
	x, err := q.queue()
	if err != nil {
		return q.bindingList(nil)
	}
	all := []*meta.Binding{defaultBinding(x)}
	for b := range q.view.BindingsToQueue(x.VHost, x.Name) {
		all = append(all, b)
	}
	return q.bindingList(all)
}

// bindingsOfPath returns the bindings from the source in the path to its destination.
func (q *request) bindingsOfPath() (all []*meta.Binding) {
	source, err := q.exchange("source")
	if err != nil {
		return nil
	}
	if name := q.PathValue("queue"); name != "" {
		to, err := q.queue()
		if err != nil {
			return nil
		}
		if source.Name == "" {
			return []*meta.Binding{defaultBinding(to)}
		}
		for b := range q.view.BindingsToQueue(to.VHost, to.Name) {
			if b.Source == source.Name {
				all = append(all, b)
			}
		}
		return all
	}
	to, err := q.exchange("destination")
	if err != nil {
		return nil
	}
	for b := range q.view.BindingsToExchange(to.VHost, to.Name) {
		if b.Source == source.Name {
			all = append(all, b)
		}
	}
	return all
}

func bindingsBetween(q *request) (any, error) { return q.bindingList(q.bindingsOfPath()) }

func bindingObject(b *meta.Binding) object {
	kind := "queue"
	if b.ToExchange {
		kind = "exchange"
	}
	return object{
		"source": b.Source, "vhost": b.VHost, "destination": b.Destination, "destination_type": kind,
		"routing_key": b.Key, "arguments": api.Object(b.Args), "properties_key": propertiesKey(b),
	}
}

// propertiesKey identifies a binding among those between the same source and destination. Clients treat it as
// opaque: only its prefix, and "~" for no key and no arguments, match RabbitMQ's.
func propertiesKey(b *meta.Binding) string {
	key := strings.ReplaceAll(url.QueryEscape(b.Key), "~", "%7E")
	if len(b.Args) == 0 {
		if key == "" {
			return "~"
		}
		return key
	}
	h := fnv.New64a()
	h.Write(api.Properties(b.Args))
	return key + "~" + strconv.FormatUint(h.Sum64(), 36)
}

// binding returns the binding that the path names: by its properties key, or by its routing key if it has no
// arguments.
func (q *request) binding() (*meta.Binding, error) {
	wanted := q.PathValue("key")
	for _, b := range q.bindingsOfPath() {
		if propertiesKey(b) == wanted || len(b.Args) == 0 && b.Key != "" && b.Key == wanted {
			return b, nil
		}
	}
	return nil, notFound()
}

func showBinding(q *request, b *meta.Binding) (any, error) {
	return objectResponse(q, bindingObject(b))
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
	to := cmp.Or(q.PathValue("queue"), q.PathValue("destination"))
	return created{url.PathEscape(to) + "/" + url.QueryEscape(propertiesKey(&meta.Binding{Key: key, Args: args}))}, nil
}

func deleteBinding(q *request) (any, error) {
	b, err := q.binding()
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
