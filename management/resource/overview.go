package resource

import (
	"cmp"
	"runtime"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/openapi"
	"warren/mq"
)

func overviewRoutes() []route {
	return []route{
		{"GET /api/overview", operators, showOverview},
		{"GET /api/cluster-name", operators, func(q *request) (any, error) {
			st, err := q.node.Status.Status(q.ctx, 0)
			return object{"name": st.Cluster}, err
		}},
		{"PUT /api/cluster-name", administrator, withLoaded((*request).parseBody, putClusterName)},
		{"GET /api/warren/openapi.json", operators, func(*request) (any, error) { return openapi.Document(), nil }},
	}
}

func showOverview(q *request) (any, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	scope, err := q.overviewScope()
	if err != nil {
		return nil, err
	}
	awaitSpace := q.askForSpace(scope.VHost)
	trends, ranges, err := fetchTrends(q, []api.ObjectRef{scope}, func(t api.ObjectRef) api.ObjectRef { return t })
	if err != nil {
		return nil, err
	}
	stats := object{}
	addTrends(stats, trends[0], &ranges)
	nodes := q.node.Status.Figures(q.ctx)
	listeners, contexts := []object{}, []object{}
	for i := range nodes {
		contexts = append(contexts, webContexts(&nodes[i])...)
	}
	for _, f := range slices.Backward(nodes) { // this node comes last, because clients that keep one port per protocol use the last entry
		for _, l := range f.Listeners {
			listeners = append(listeners, object{"node": f.Stats.Node, "protocol": l.Protocol, "ip_address": l.Address, "port": l.Port, "tls": l.TLS, "socket_opts": object{}})
		}
	}
	o := object{
		"management_version": mq.RabbitMQVersion, "rabbitmq_version": mq.RabbitMQVersion,
		"product_name": "Warren", "product_version": mq.RabbitMQVersion, "warren_version": st.Version,
		"cluster_name": st.Cluster, "node": st.Node, "erlang_version": runtime.Version(), "erlang_full_version": runtime.Version(),
		"rates_mode": "basic", "disable_stats": q.boolParam("disable_stats"), "enable_queue_totals": q.boolParam("enable_queue_totals"),
		"require_definition_json_extension": q.node.Restrictions().JSONExtension, "is_op_policy_updating_enabled": !q.node.Restrictions().NoOperatorPolicyChanges,
		"sample_retention_policies": object{"global": []int{600, 3600, 28800, 86400}, "basic": []int{600, 3600}, "detailed": []int{600}},
		"exchange_types":            exchangeTypes(), "release_series_support_status": "supported", "statistics_db_event_queue": 0,
		"message_stats": nestedObject(stats, "message_stats"), "churn_rates": fieldsWithPrefix(stats, "connection_", "channel_", "queue_"), "contexts": contexts, "listeners": listeners,
		"default_queue_type": cmp.Or(nodes[0].DefaultQueueType, "classic"),
		"object_totals":      q.objectTotals(scope.VHost, st.Members, nodes), "queue_totals": fieldsWithPrefix(stats, "messages"),
	}
	addPartialTotals(o, trends[0])
	if scope.VHost != "" {
		o["vhost"] = scope.VHost
	}
	if space := awaitSpace(); space != nil {
		o["space"] = space
	}
	return objectResponse(q, q.trimOverview(addConfiguredLabels(o, q.node.Labels())))
}

// askForSpace is like diagnosis.Doctor.AskForSpace, unless the request disables statistics.
func (q *request) askForSpace(vhost string) (await func() *api.Space) {
	if q.boolParam("disable_stats") {
		return func() *api.Space { return nil }
	}
	return q.node.Doctor.AskForSpace(q.ctx, q.view, vhost)
}

// overviewScope returns the object whose totals the overview shows: the cluster, or the vhost that the query
// names.
func (q *request) overviewScope() (api.ObjectRef, error) {
	name := q.URL.Query().Get("vhost")
	if name == "" {
		return api.ObjectRef{Kind: api.ObjectCluster}, nil
	}
	h := q.view.VHost(name)
	if h == nil || !q.canAccess(name) {
		return api.ObjectRef{}, notFoundReason("the virtual host '" + name + "' does not exist, or the user has no permissions in it")
	}
	return vhostRef(h), nil
}

// objectTotals counts the objects that the operator may see, in one vhost or, if vhost is empty, in all.
func (q *request) objectTotals(vhost string, members []api.Member, nodes []api.NodeInfo) object {
	var queues, exchanges, connections, channels, consumers int
	isMonitor := q.operator.hasAccess(monitors)
	if isMonitor && vhost == "" {
		queues, exchanges = q.view.Unfiltered().QueueCount(), q.view.Unfiltered().ExchangeCount()
		for i := range nodes {
			s := &nodes[i].Stats
			connections, channels, consumers = connections+int(s.Connections), channels+int(s.Channels), consumers+int(s.Consumers)
		}
	} else {
		queues, exchanges = q.countTopology(vhost)
		for _, c := range q.node.Clients.Connections(q.ctx, "") {
			if (isMonitor || c.User == q.operator.Name) && (vhost == "" || c.VHost == vhost) {
				connections, channels = connections+1, channels+c.Channels
			}
		}
		if isMonitor {
			consumers = len(q.node.Clients.Consumers(q.ctx, vhost, ""))
		}
	}
	totals := object{"queues": queues, "exchanges": exchanges}
	if allClientsKnown(members, len(nodes)) {
		totals["connections"], totals["channels"] = connections, channels
		if isMonitor {
			totals["consumers"] = consumers
		}
	}
	return totals
}

// countTopology counts the queues and exchanges that the operator may see, in one vhost or, if vhost is empty, in all.
func (q *request) countTopology(vhost string) (queues, exchanges int) {
	for _, h := range q.accessibleVHosts() {
		if vhost != "" && h.Name != vhost {
			continue
		}
		for range q.view.EachQueue(h.Name) {
			queues++
		}
		for range q.view.EachExchange(h.Name) {
			exchanges++
		}
	}
	return queues, exchanges
}

// allClientsKnown reports whether all clients are connected to the nodes that responded. That is unknown if only
// a minority responded, because an unresponsive node may be serving clients behind a network partition.
func allClientsKnown(members []api.Member, respondedCount int) bool {
	alive := 0
	for _, m := range members {
		if m.Alive {
			alive++
		}
	}
	return respondedCount >= alive && respondedCount > len(members)/2
}

// addConfiguredLabels adds the configured tags and product fields to an overview.
func addConfiguredLabels(o object, settings []api.Setting) object {
	o["cluster_tags"], o["node_tags"] = object{}, object{}
	for _, s := range settings {
		switch family, name, _ := strings.Cut(s.Key, "."); family {
		case "product":
			o["product_"+name] = s.Value
		case "cluster_tags", "node_tags":
			o[family].(object)[name] = s.Value
		}
	}
	return o
}

// trimOverview removes the fields that the operator may not see, or that the request disables.
func (q *request) trimOverview(o object) object {
	if q.boolParam("disable_stats") {
		for _, name := range []string{"message_stats", "churn_rates", "queue_totals", "partial_totals", "listeners", "contexts", "statistics_db_event_queue"} {
			delete(o, name)
		}
		totals := o["object_totals"].(object)
		delete(totals, "channels")
		delete(totals, "consumers")
	}
	if q.operator.hasAccess(monitors) {
		return o
	}
	for _, name := range []string{"node", "listeners", "contexts"} {
		delete(o, name)
	}
	return o
}

// nestedObject returns the object under a key, or an empty one.
func nestedObject(o object, name string) object {
	if v, ok := o[name].(object); ok {
		return v
	}
	return object{}
}

// fieldsWithPrefix returns the fields whose names have one of the prefixes.
func fieldsWithPrefix(o object, prefixes ...string) object {
	out := object{}
	for name, v := range o {
		if slices.ContainsFunc(prefixes, func(b string) bool { return strings.HasPrefix(name, b) }) {
			out[name] = v
		}
	}
	return out
}

func exchangeTypes() (objects []object) {
	for _, x := range [][2]string{
		{"direct", "Routes to bindings with the message's routing key"}, {"fanout", "Routes to all bindings"},
		{"headers", "Routes to bindings that match the message's headers"}, {"topic", "Routes to bindings whose pattern matches the routing key"},
		{"x-consistent-hash", "Routes to one queue, chosen by consistent hashing"}, {"x-modulus-hash", "Routes to one queue, chosen by a hash"},
		{"x-random", "Routes to one random queue"}, {"x-local-random", "Routes to one random queue, preferring queues on this node"},
		{"x-jms-topic", "Routes to bindings whose JMS selector matches the message's headers"},
		{"x-delayed-message", "Routes like the type in x-delayed-type, after the delay in the message's x-delay header"},
		{"x-recent-history", "Like fanout; new bindings also receive the most recent messages"}, {"x-message-deduplication", "Like fanout, but drops duplicate messages"},
	} {
		objects = append(objects, object{"name": x[0], "description": x[1], "enabled": true})
	}
	return objects
}

func putClusterName(q *request, b *definitions.Object) (any, error) {
	name := b.RequiredText("name")
	if err := b.Err(); err != nil {
		return nil, err
	}
	if name == "" || len(name) > meta.ClusterNameBytesMax {
		return nil, badRequest("the name of a cluster must be 1 to %d bytes", meta.ClusterNameBytesMax)
	}
	op, err := meta.SetClusterName(name)
	if err == nil {
		_, err = q.node.Metadata.Administer(q.ctx, op)
	}
	return nil, err
}
