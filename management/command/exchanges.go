package command

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
)

func exchangeCommands() []Command {
	return []Command{
		{
			Name: "list_exchanges", Group: GroupQueues, Args: "[<column> ...]",
			Help:      "List the exchanges of a vhost",
			Examples:  []string{"list_exchanges name type policy"},
			NumArgs:   Count{0, -1},
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listExchanges, requireVHost),
			Columns:   termsOf(column.Exchanges)[:2],
			Optional:  termsOf(column.Exchanges)[2:],
			Banner:    bannerf("Listing exchanges for vhost %s ...", vhostName),
		},
		{
			Name: "list_bindings", Group: GroupQueues, Args: "[<column> ...]",
			Help:      "List the bindings of a vhost",
			Examples:  []string{"list_bindings source_name destination_name routing_key"},
			NumArgs:   Count{0, -1},
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listBindings, requireVHost),
			Columns:   termsOf(column.Bindings)[:6],
			Optional:  termsOf(column.Bindings)[6:],
			Banner:    bannerf("Listing bindings for vhost %s...", vhostName),
		},
	}
}

func (t *task) listExchanges(context.Context) (r api.Reply, err error) {
	for x := range t.view.EachExchange(t.VHost) {
		t.addRow(&r, column.Exchanges.Row(x))
	}
	return r, nil
}

// listBindings lists the bindings of a vhost, starting with the implicit ones of the default exchange.
func (t *task) listBindings(context.Context) (r api.Reply, err error) {
	row := func(b *meta.Binding) api.Row { return column.Bindings.Row(column.Binding{Binding: b}) }
	for q := range t.view.EachQueue(t.VHost) {
		t.addRow(&r, row(&meta.Binding{VHost: q.VHost, Destination: q.Name, Key: q.Name}))
	}
	for b := range t.view.EachBinding(t.VHost) {
		t.addRow(&r, row(b))
	}
	return r, nil
}

func (t messageTask) exchangeFromArg() (*meta.Exchange, error) { return t.findExchange(t.arg(0)) }

func (t messageTask) findExchange(name string) (*meta.Exchange, error) {
	if err := requireVHost(t.task); err != nil {
		return nil, err
	}
	x := t.view.Exchange(t.VHost, name)
	if x == nil {
		return nil, api.Refused(api.ExitUnavailable, "no exchange '%s' in vhost '%s'", name, t.VHost)
	}
	return x, nil
}
