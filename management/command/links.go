package command

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/link"
)

// linkTask runs the commands about shovels and federation links.
type linkTask struct {
	*task
	links api.Links
}

func (linkTask) Bind(t *task, n *Node) linkTask { return linkTask{t, n.Links} }

func linkCommands() []Command {
	return []Command{
		{
			Name: "shovel_status", Group: GroupLinks, Args: "[<column> ...]",
			Help:     "List the shovels of all vhosts and nodes",
			Details:  "To create a shovel, use set_parameter.",
			Examples: []string{"shovel_status name state backlog last_error"},
			NumArgs:  Count{0, -1},
			Do:       newAction(linkTask.shovelStatus),
			Columns:  shovelColumns(), Optional: append(shovelEndpointColumns(), linkStatusColumns()...),
			InJSON: append(Names(shovelEndpointColumns()), "pending", "last_changed"),
			Banner: bannerf("Listing shovels ..."),
		},
		{
			Name: "restart_shovel", Group: GroupLinks, Args: "<name>",
			Help:     "Make a shovel reconnect",
			Examples: []string{"restart_shovel --vhost shop orders"},
			NumArgs:  Count{1, 1},
			Do:       newAction(linkTask.restartShovel, requireVHost),
			Banner:   bannerf("Restarting dynamic Shovel %s in virtual host %s", bannerArg(0), vhostName),
		},
		{
			Name: "delete_shovel", Group: GroupLinks, Args: "<name>",
			Help:     "Delete a shovel",
			Details:  "Messages that the destination has not confirmed stay in the source queue.",
			Examples: []string{"delete_shovel --vhost shop orders"},
			NumArgs:  Count{1, 1},
			Options:  []Option{{Name: "force", Default: false, Help: "Also delete a shovel that RabbitMQ would protect; Warren protects none"}},
			Do:       newAction(linkTask.deleteShovel, requireVHost),
			Banner:   bannerf("Deleting shovel %s in vhost %s", bannerArg(0), vhostName),
		},
		{
			Name: "federation_status", Group: GroupLinks, Args: "[<column> ...]",
			Help:     "List the federation links of all vhosts and nodes",
			Examples: []string{"federation_status --only-down"},
			NumArgs:  Count{0, -1},
			Options:  []Option{{Name: "only-down", Default: false, Help: "List only the links that have failed"}},
			Do:       newAction(linkTask.federationStatus),
			Columns:  federationColumns(),
			Optional: append([]Term{{"upstream_exchange", "Exchange at the upstream"}, {"upstream_queue", "Queue at the upstream"}}, linkStatusColumns()...),
			InJSON:   []string{"upstream_exchange", "upstream_queue", "last_changed"},
			Banner:   bannerf("Listing federation links ..."),
		},
		{
			Name: "restart_federation_link", Group: GroupLinks, Args: "<id>",
			Help:     "Make a federation link reconnect",
			Details:  "federation_status shows the IDs.",
			Examples: []string{"restart_federation_link 5f2c0d9a41be7783"},
			NumArgs:  Count{1, 1},
			Do:       newAction(linkTask.restartFederationLink),
			Banner:   bannerf("Restarting federation link %s", bannerArg(0)),
		},
	}
}

func shovelColumns() []Term {
	return []Term{
		{"vhost", "Vhost name"}, {"name", "Shovel name"}, {"state", "starting, running or terminated"},
		{"source", "URI of the source, without credentials"}, {"destination", "URI of the destination, without credentials"},
		{"forwarded", "Messages forwarded since the link started on its node"}, {"termination_reason", "Why the shovel is not running"},
	}
}

func shovelEndpointColumns() []Term {
	return []Term{
		{"type", "Always dynamic"},
		{"source_protocol", "Protocol of the source"}, {"source_queue", "Source queue"},
		{"source_exchange", "Source exchange"}, {"source_exchange_key", "Binding key at the source"},
		{"destination_protocol", "Protocol of the destination"}, {"destination_queue", "Destination queue"},
		{"destination_exchange", "Destination exchange"}, {"destination_exchange_key", "Routing key at the destination"},
		{"remaining", "Messages until the shovel deletes itself"}, {"remaining_unacked", "Same as remaining"},
		{"source_address", "Address of an AMQP 1.0 source"}, {"destination_address", "Address of an AMQP 1.0 destination"},
	}
}

func federationColumns() []Term {
	return []Term{
		{"vhost", "Vhost name"}, {"id", "Link ID"}, {"type", "exchange or queue"}, {"exchange", "Federated exchange"}, {"queue", "Federated queue"},
		{"upstream", "Upstream name"}, {"uri", "URI of the upstream, without credentials"}, {"status", "starting, running or error"},
		{"forwarded", "Messages forwarded since the link started on its node"}, {"error", "Why the link is not running"},
	}
}

func linkStatusColumns() []Term {
	return []Term{
		{"node", "Node that runs the link"}, {"last_changed", "When the link began or ceased to run, in UTC"},
		{"pending", "Messages that the destination has not confirmed yet"}, {"oldest_pending_age", "Seconds for which the oldest of them has waited"},
		{"backlog", "Messages that wait at the source"}, {"blocked", "Why the destination accepts no messages"},
		{"exactly_once", "Whether the destination removes duplicates"}, {"in_doubt", "Messages that may have arrived twice"},
		{"last_error", "The latest failure, also after a reconnect"},
	}
}

func (t linkTask) shovelStatus(ctx context.Context) (api.Reply, error) {
	return t.listLinks(ctx, link.IsShovel, func(s *api.LinkStatus) api.Row {
		r := link.ShovelRow(s)
		for column, field := range map[string]string{
			"source": "src_uri", "source_protocol": "src_protocol", "source_queue": "src_queue", "source_exchange": "src_exchange",
			"source_exchange_key": "src_exchange_key", "destination": "dest_uri", "destination_protocol": "dest_protocol",
			"destination_queue": "dest_queue", "destination_exchange": "dest_exchange", "destination_exchange_key": "dest_exchange_key",
			"source_address": "src_address", "destination_address": "dest_address",
		} {
			r[column] = s.Fields[field]
		}
		r["termination_reason"] = s.Reason
		return r
	})
}

func (t linkTask) federationStatus(ctx context.Context) (api.Reply, error) {
	return t.listLinks(ctx, func(s *api.LinkStatus) bool {
		return link.IsFederation(s) && (t.Options["only-down"] == "" || link.IsDown(s))
	}, link.FederationRow)
}

func (t linkTask) listLinks(ctx context.Context, include func(*api.LinkStatus) bool, toRow func(*api.LinkStatus) api.Row) (reply api.Reply, err error) {
	links, err := t.links.List(ctx)
	for i := range links {
		if include(&links[i]) {
			r := toRow(&links[i])
			r["last_changed"] = r["timestamp"]
			t.fillMissingColumns(r, nil)
			reply.Rows = append(reply.Rows, r)
		}
	}
	return reply, err
}

func (t linkTask) restartShovel(ctx context.Context) (api.Reply, error) {
	if err := t.requireShovel(); err != nil {
		return api.Reply{}, err
	}
	return api.Reply{}, t.links.Restart(ctx, api.LinkID{Kind: link.Shovel, VHost: t.VHost, Name: t.arg(0)})
}

func (t linkTask) deleteShovel(ctx context.Context) (api.Reply, error) {
	if err := t.requireShovel(); err != nil {
		return api.Reply{}, err
	}
	return t.commitChange(ctx, meta.ParameterClear{VHost: t.VHost, Component: definitions.ShovelComponent, Name: t.arg(0)})
}

func (t linkTask) requireShovel() error {
	if t.view.Unfiltered().Parameter(t.VHost, definitions.ShovelComponent, t.arg(0)) == nil {
		return api.Refused(api.ExitUnavailable, "Shovel with the given name was not found: '%s' in vhost '%s'", t.arg(0), t.VHost)
	}
	return nil
}

func (t linkTask) restartFederationLink(ctx context.Context) (api.Reply, error) {
	links, err := t.links.List(ctx)
	if err != nil {
		return api.Reply{}, err
	}
	for i := range links {
		if link.IsFederation(&links[i]) && link.Handle(links[i].ID) == t.arg(0) {
			return api.Reply{}, t.links.Restart(ctx, links[i].ID)
		}
	}
	return api.Reply{}, api.Refused(api.ExitUnavailable, "Link with the given ID was not found: '%s'", t.arg(0))
}
