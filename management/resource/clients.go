package resource

import (
	"cmp"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/role"
)

func clientRoutes() []route {
	return []route{
		{"GET /api/connections", operators, listAllConnections},
		{"GET /api/connections/{name}", operators, func(q *request) (any, error) {
			c, err := q.connectionFromPath(q.mayView)
			if err != nil {
				return nil, err
			}
			return objectWithStats(q, *c, connectionRef, connectionObject)
		}},
		{"DELETE /api/connections/{name}", operators, closeConnection},
		{"GET /api/connections/{name}/sessions", operators, listSessions},
		{"GET /api/connections/{name}/channels", operators, func(q *request) (any, error) {
			return q.listChannelsWhere(func(c *api.Channel) bool { return c.Connection == q.PathValue("name") })
		}},
		{"GET /api/connections/username/{user}", operators, func(q *request) (any, error) {
			return q.listConnectionsWhere(func(c *api.Connection) bool { return c.User == q.PathValue("user") })
		}},
		{"GET /api/vhosts/{vhost}/connections", operators, func(q *request) (any, error) {
			return q.listConnectionsWhere(func(c *api.Connection) bool { return c.VHost == q.PathValue("vhost") })
		}},
		{"GET /api/vhosts/{vhost}/channels", operators, func(q *request) (any, error) {
			return q.listChannelsWhere(func(c *api.Channel) bool { return c.VHost == q.PathValue("vhost") })
		}},
		{"DELETE /api/connections/username/{user}", operators, closeUserConnections},
		{"GET /api/channels", operators, func(q *request) (any, error) {
			return q.listChannelsWhere(func(*api.Channel) bool { return true })
		}},
		{"GET /api/channels/{name}", operators, showChannel},
		{"GET /api/consumers", anyVHost, func(q *request) (any, error) { return q.listConsumers(q.visibleVHosts()) }},
		{"GET /api/consumers/{vhost}", anyVHost, func(q *request) (any, error) {
			return q.listConsumers([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
		}},
	}
}

func (q *request) mayView(c *api.Connection) bool { return q.visibility().Client(c.User, c.VHost) }

// mayClose reports whether the operator may close a connection. As in RabbitMQ, only an administrator may
// close another user's connection, and only a global administrator may close an administrator's connection.
func (q *request) mayClose(c *api.Connection) bool {
	if c.OutsideAdministrator || !q.mayChange(c.User) {
		return q.operator.hasAccess(administrator) // the same user name is not enough: the user may belong to another authentication backend
	}
	return q.operator.Name == c.User || q.administers(c.VHost)
}

func (q *request) listConnectionsWhere(match func(*api.Connection) bool) (any, error) {
	connections := slices.DeleteFunc(q.node.Clients.Connections(q.ctx, ""), func(c api.Connection) bool { return !match(&c) })
	slices.SortFunc(connections, func(a, b api.Connection) int { return cmp.Compare(a.Name, b.Name) })
	return listResponse(q, connections, listSpec[api.Connection]{
		name:    func(c api.Connection) string { return c.Name },
		aliases: func(c api.Connection) []string { return []string{c.UserProvidedName} },
		toObjects: func(page []api.Connection) ([]object, error) {
			return objectsWithStats(q, page, connectionRef, connectionObject)
		},
	})
}

func connectionRef(c api.Connection) api.ObjectRef {
	return api.ObjectRef{Kind: api.ObjectConnection, Name: c.Name}
}

func listAllConnections(q *request) (any, error) {
	return q.listConnectionsWhere(func(*api.Connection) bool { return true })
}

// connectionFromPath returns the connection that the path names, if isAllowed accepts it.
func (q *request) connectionFromPath(isAllowed func(*api.Connection) bool) (*api.Connection, error) {
	matches := q.allClients.Connections(q.ctx, q.PathValue("name"))
	if len(matches) == 0 {
		return nil, notFound()
	}
	if !isAllowed(&matches[0]) {
		return nil, notAuthorised("User not authorised to access object")
	}
	return &matches[0], nil
}

func listSessions(q *request) (any, error) {
	c, err := q.connectionFromPath(q.mayView)
	if err != nil {
		return nil, err
	}
	if !strings.HasSuffix(c.Protocol, api.AMQP10Protocol) {
		return nil, badRequest("connection does not use AMQP 1.0")
	}
	sessions, err := q.allClients.Sessions(q.ctx, *c)
	return append([]api.Session{}, sessions...), err
}

func closeConnection(q *request) (any, error) {
	c, err := q.connectionFromPath(q.mayClose)
	if err != nil {
		return nil, err
	}
	return q.disconnect(c)
}

func (q *request) disconnect(c *api.Connection) (any, error) {
	if !q.node.Clients.CloseConnection(q.ctx, *c, api.CloseReason(q.Header.Get("X-Reason"))) {
		return nil, notFound() // it has closed meanwhile
	}
	return nil, nil
}

func connectionObject(c api.Connection) object { return column.Connections.Object(&c) }

func closeUserConnections(q *request) (any, error) {
	user := q.PathValue("user")
	if q.operator.Name != user && !role.AdministersAny(q.view.Unfiltered(), &q.operator.User) {
		return nil, notAuthorised("User not authorised to access object")
	}
	for _, c := range q.node.Clients.Connections(q.ctx, "") {
		if c.User == user && q.mayClose(&c) {
			q.node.Clients.CloseConnection(q.ctx, c, api.CloseReason(q.Header.Get("X-Reason")))
		}
	}
	return nil, nil
}

func (q *request) listChannelsWhere(match func(*api.Channel) bool) (any, error) {
	if err := q.allClients.CheckChannelList(); err != nil {
		return nil, errNoMemoryForList
	}
	channels := slices.DeleteFunc(q.node.Clients.Channels(q.ctx), func(c api.Channel) bool { return !match(&c) })
	slices.SortFunc(channels, func(a, b api.Channel) int {
		return cmp.Or(cmp.Compare(a.Connection, b.Connection), cmp.Compare(a.Number, b.Number))
	})
	return listResponse(q, channels, listSpec[api.Channel]{
		name:    func(c api.Channel) string { return c.Connection },
		aliases: func(c api.Channel) []string { return []string{c.Client} },
		toObjects: func(page []api.Channel) ([]object, error) {
			return objectsWithStats(q, page, channelRef, channelObject)
		},
	})
}

func channelRef(c api.Channel) api.ObjectRef {
	return api.ObjectRef{Kind: api.ObjectChannel, Name: c.Connection, ID: uint64(c.Number)}
}

func channelObject(c api.Channel) object { return column.Channels.Object(&c) }

func showChannel(q *request) (any, error) {
	if err := q.allClients.CheckChannelList(); err != nil {
		return nil, errNoMemoryForList
	}
	for _, c := range q.allClients.Channels(q.ctx) {
		if api.ChannelName(c.Connection, c.Number) == q.PathValue("name") {
			if !q.visibility().Client(c.User, c.VHost) {
				return nil, notAuthorised("User not authorised to access object")
			}
			return objectWithStats(q, c, channelRef, func(c api.Channel) object {
				o := channelObject(c)
				o["publishes"], o["deliveries"] = []object{}, []object{} // not counted by exchange and queue
				o["consumer_details"] = q.consumerDetails(q.consumersWhere(c.VHost, func(x *api.Consumer) bool {
					return x.Connection == c.Connection && x.Channel == c.Number
				}))
				return o
			})
		}
	}
	return nil, notFound()
}

func (q *request) listConsumers(vhosts []*meta.VHost) (any, error) {
	if err := q.allClients.CheckConsumerList(); err != nil {
		return nil, errNoMemoryForList
	}
	var consumers []api.Consumer
	for _, h := range vhosts {
		consumers = append(consumers, q.consumersWhere(h.Name, func(c *api.Consumer) bool { return q.visibility().Client(c.User, c.VHost) })...)
	}
	slices.SortStableFunc(consumers, func(a, b api.Consumer) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Node, b.Node))
	})
	return listResponse(q, consumers, listSpec[api.Consumer]{
		name:      func(c api.Consumer) string { return c.Tag },
		aliases:   func(c api.Consumer) []string { return []string{c.Client, c.Queue} },
		toObjects: func(page []api.Consumer) ([]object, error) { return q.consumerObjects(page), nil },
	})
}

// consumerDetails returns the consumers within another object: only the first ones, if the node has no memory for all.
func (q *request) consumerDetails(consumers []api.Consumer) []object {
	const objectBytes = 4 << 10
	if !q.node.Backstop.Affords(len(consumers) * objectBytes) {
		consumers = consumers[:min(len(consumers), smallListObjects)]
	}
	return q.consumerObjects(consumers)
}

func (q *request) consumersWhere(vhost string, match func(*api.Consumer) bool) []api.Consumer {
	return slices.DeleteFunc(q.node.Clients.Consumers(q.ctx, vhost, ""), func(c api.Consumer) bool { return !match(&c) })
}

// consumerObjects describes consumers, with the delivery rates of their channels. Rates are not sampled per consumer.
func (q *request) consumerObjects(consumers []api.Consumer) []object {
	trends := make([]api.Trends, len(consumers))
	if len(consumers) > 0 && !q.boolParam("disable_stats") {
		refs := make([]api.ObjectRef, len(consumers))
		for i, c := range consumers {
			refs[i] = channelRef(api.Channel{Connection: c.Connection, Number: c.Channel})
		}
		trends = q.node.History.Trends(q.ctx, refs, api.Ranges{TimedOut: &q.timedOut})
	}
	out := make([]object, len(consumers))
	for i, c := range consumers {
		out[i] = q.consumerObject(c, trends[i])
	}
	return out
}

func (q *request) consumerObject(c api.Consumer, channelTrends api.Trends) object {
	if !q.visibility().Client(c.User, c.VHost) { // a queue also lists the consumers of other users
		c.Client, c.Unacked, channelTrends = "", nil, nil
	}
	return column.Consumers.Object(column.Consumer{Consumer: &c, OutOfReach: !q.canAccess(c.VHost), ChannelTrends: channelTrends})
}

// addConsumerTags adds the tags of a queue's exclusive and single active consumer.
func addConsumerTags(o object, consumers []api.Consumer) {
	var exclusiveTag, singleActiveTag any
	for _, c := range consumers {
		switch {
		case c.Exclusive != nil && *c.Exclusive:
			exclusiveTag = c.Tag
		case c.Status == "single_active":
			singleActiveTag = c.Tag
		}
	}
	o["exclusive_consumer_tag"], o["single_active_consumer_tag"] = exclusiveTag, singleActiveTag
}
