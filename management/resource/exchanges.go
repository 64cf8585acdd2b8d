package resource

import (
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
	"warren/mq"
)

// defaultExchange is the name of the default exchange in a path.
const defaultExchange = "amq.default"

func exchangeRoutes() []route {
	return []route{
		{"GET /api/exchanges", operators, func(q *request) (any, error) { return q.listExchanges(q.accessibleVHosts()) }},
		{"GET /api/exchanges/{vhost}", operators, func(q *request) (any, error) {
			return q.listExchanges([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
		}},
		{"GET /api/exchanges/{vhost}/{exchange}", operators, func(q *request) (any, error) {
			x, err := q.exchangeFromPath("exchange")
			if err != nil {
				return nil, err
			}
			return objectWithStats(q, x, exchangeRef, func(x *meta.Exchange) object {
				o := column.Exchanges.Object(x)
				o["incoming"], o["outgoing"] = []object{}, []object{} // not counted by publisher and destination
				return o
			})
		}},
		{"PUT /api/exchanges/{vhost}/{exchange}", operators, withLoaded((*request).parseBody, putExchange)},
		{"DELETE /api/exchanges/{vhost}/{exchange}", operators, func(q *request) (any, error) {
			x, err := q.exchangeFromPath("exchange")
			if err != nil {
				return nil, err
			}
			if err := q.checkBoolParams("if-unused"); err != nil {
				return nil, err
			}
			err = q.changeAsUser(x.VHost, mq.ExchangeDelete{Name: x.Name, IfUnused: q.boolParam("if-unused")})
			q.nameTrashOf(meta.TrashedExchange, x.VHost, x.Name)
			return nil, err
		}},
	}
}

// exchangeName returns the exchange name in a path parameter.
func (q *request) exchangeName(param string) string {
	if name := q.PathValue(param); name != defaultExchange {
		return name
	}
	return ""
}

func (q *request) exchangeFromPath(param string) (*meta.Exchange, error) {
	x := q.view.Exchange(q.PathValue("vhost"), q.exchangeName(param))
	if x == nil {
		return nil, notFound()
	}
	return x, nil
}

func (q *request) listExchanges(vhosts []*meta.VHost) (any, error) {
	var exchanges []*meta.Exchange
	declaredOnly := q.boolParam("exclude_built_in")
	for _, h := range vhosts {
		for x := range q.view.EachExchange(h.Name) {
			if builtIn := x.Name == "" || strings.HasPrefix(x.Name, "amq."); !builtIn || !declaredOnly {
				exchanges = append(exchanges, x)
			}
		}
	}
	return listWithStats(q, exchanges, func(x *meta.Exchange) string { return x.Name }, exchangeRef, column.Exchanges.Object)
}

func exchangeRef(x *meta.Exchange) api.ObjectRef {
	return api.ObjectRef{Kind: api.ObjectExchange, VHost: x.VHost, Name: x.Name}
}

func putExchange(q *request, b *definitions.Object) (any, error) {
	op := mq.ExchangeDeclare{
		Name: q.PathValue("exchange"), Type: b.Text("type"), Durable: b.Flag("durable"), AutoDelete: b.Flag("auto_delete"),
		Internal: b.Flag("internal"), Args: b.ExchangeArguments(),
	}
	if op.Type == "" {
		op.Type = "direct"
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	return q.declare(op, q.view.Exchange(q.PathValue("vhost"), op.Name) != nil)
}

// declare declares a queue or an exchange in the path's vhost. The response is 201 unless it existed.
func (q *request) declare(op mq.Op, existed bool) (any, error) {
	if err := q.changeAsUser(q.PathValue("vhost"), op); err != nil || existed {
		return nil, err
	}
	return createdResponse{}, nil
}
