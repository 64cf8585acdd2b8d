package command

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
)

// exchanges are the commands about exchanges and their bindings.
func exchanges() []Command {
	return []Command{
		{
			Name: "list_exchanges", Args: "[<column> ...]", Help: "Exchanges of a vhost",
			Takes:   Count{0, -1},
			For:     VHostUsers,
			Do:      (*task).listExchanges,
			Columns: []string{"name", "type"}, Known: exchangeColumns(),
			Banner: says("Listing exchanges for vhost %s ...", inVHost),
		},
		{
			Name: "list_bindings", Args: "[<column> ...]", Help: "Bindings of a vhost",
			Takes:   Count{0, -1},
			For:     VHostUsers,
			Do:      (*task).listBindings,
			Columns: bindingColumns()[:6], Known: bindingColumns(),
			Banner: says("Listing bindings for vhost %s...", inVHost),
		},
	}
}

func (t *task) listExchanges(context.Context) (r api.Reply, err error) {
	if err := t.mustHaveVHost(); err != nil {
		return r, err
	}
	for x := range t.view.EachExchange(t.VHost) {
		r.Rows = append(r.Rows, api.Row{
			"name": x.Name, "vhost": x.VHost, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete,
			"internal": x.Internal, "arguments": api.ArgumentList(x.Args), "policy": nameOf(x.Policy()),
		})
	}
	return r, nil
}

// listBindings lists the bindings of a vhost, first those of the default
// exchange, which nobody made.
func (t *task) listBindings(context.Context) (r api.Reply, err error) {
	if err := t.mustHaveVHost(); err != nil {
		return r, err
	}
	row := func(b *meta.Binding) api.Row {
		kind := "queue"
		if b.ToExchange {
			kind = "exchange"
		}
		return api.Row{
			"vhost": b.VHost, "source_name": b.Source, "source_kind": "exchange", "destination_name": b.Destination,
			"destination_kind": kind, "routing_key": b.Key, "arguments": api.ArgumentList(b.Args),
		}
	}
	var all []*meta.Binding
	for q := range t.view.EachQueue(t.VHost) {
		all = append(all, &meta.Binding{VHost: q.VHost, Destination: q.Name, Key: q.Name})
	}
	for b := range t.view.EachBinding(t.VHost) {
		all = append(all, b)
	}
	for _, b := range all {
		r.Rows = append(r.Rows, row(b))
	}
	return r, nil
}

func exchangeColumns() []string {
	return []string{"name", "vhost", "type", "durable", "auto_delete", "internal", "arguments", "policy"}
}

func bindingColumns() []string {
	return []string{"source_name", "source_kind", "destination_name", "destination_kind", "routing_key", "arguments", "vhost"}
}
