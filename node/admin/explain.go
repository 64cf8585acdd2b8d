package admin

import (
	"warren/broker"
	"warren/broker/route"
	"warren/broker/topology"
	"warren/management/api"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/node/peers"
)

// Explainer evaluates routing, permissions and policies without side effects.
type Explainer struct {
	Broker *broker.Broker
	Peers  peers.Transport
}

// Path returns the route of a message from an exchange to its queues; more is true if steps are omitted.
func (e Explainer) Path(vhost, exchange, key string, headers mq.Table) (path []api.Step, more bool, err error) {
	if exchange == "amq.default" { // the default exchange's name in the management API
		exchange = ""
	}
	if len(exchange) > 255 || len(key) > 255 {
		return nil, false, mq.Errorf(mq.PreconditionFailed, "exchange names and routing keys are limited to 255 bytes")
	}
	steps, more, err := e.Broker.Path(vhost, format.Encode(exchange, key, basic.Properties{Present: basic.HasHeaders, Headers: headers}, nil))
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
		path = append(path, out)
	}
	return path, more, err
}

// Rights returns a user's permissions for an exchange or queue with the given name.
func (e Explainer) Rights(user, vhost, name, key string) (rights []api.Right) {
	new(topology.Operator).Rights(e.Broker.View(), user, vhost, name, key, func(action, pattern string, granted bool) {
		rights = append(rights, api.Right{Does: action, Pattern: pattern, Granted: granted})
	})
	return rights
}

// MayUse returns a function that reports whether a user may configure, write or read a queue or exchange of
// the vhost.
func (e Explainer) MayUse(user mq.User, vhost string) func(kind, name string) bool {
	access := e.Broker.Operator().Access(user, vhost)
	return func(kind, name string) bool { return access.Shows(e.Broker.View(), kind, name) }
}
