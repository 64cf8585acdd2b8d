package node

import (
	"warren/amqp/wire"
	"warren/broker/route"
	"warren/broker/topology"
	"warren/management/api"
	"warren/mq"
)

// Path is the way of a message from an exchange to its queues, step by step. more says that
// there are others.
func (n *Node) Path(vhost, exchange, key string, headers mq.Table) (all []api.Step, more bool, err error) {
	if exchange == "amq.default" { // what operators call it
		exchange = ""
	}
	if len(exchange) > 255 || len(key) > 255 {
		return nil, false, mq.Errorf(mq.PreconditionFailed, "the name of an exchange and a routing key have at most 255 bytes")
	}
	properties := wire.AppendProperties(nil, wire.Properties{Present: wire.HasHeaders, Headers: headers})
	steps, more, err := n.broker.Path(vhost, mq.NewContent(exchange, key, properties, 0))
	for _, s := range steps {
		out := api.Step{Exchange: s.From.Name, Type: s.From.Type, Why: string(s.Why), Destination: s.To}
		switch {
		case s.To == "":
		case s.ToExchange:
			out.DestinationType = "exchange"
		default:
			out.DestinationType = "queue"
		}
		if s.Why == route.ByBinding {
			out.RoutingKey, out.Arguments = s.Binding.Key, api.Properties(s.Binding.Args)
		}
		all = append(all, out)
	}
	return all, more, err
}

// Rights are what a user may do with an exchange or a queue of a name.
func (n *Node) Rights(user, vhost, name, key string) (all []api.Right) {
	topology.Operator{}.Rights(n.broker.View(), user, vhost, name, key, func(does, pattern string, granted bool) {
		all = append(all, api.Right{Does: does, Pattern: pattern, Granted: granted})
	})
	return all
}

// MayUse tells which queues and exchanges of a vhost a user may configure, write or read.
func (n *Node) MayUse(user mq.User, vhost string) func(kind, name string) bool {
	access := n.broker.Operator().Access(user, vhost)
	return func(kind, name string) bool { return access.Shows(n.View(), kind, name) }
}
