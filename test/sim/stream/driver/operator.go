package driver

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	amqp "warren/amqp/wire"
	"warren/frontend/stream/wire"
	"warren/management/api"
	"warren/mq"
	"warren/test/sim/remote"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

type object = map[string]any

// retentionLimits returns the retention limits as policy keys, or as queue arguments if prefix is "x-".
func retentionLimits(prefix string, r ops.Retention) (table mq.Table) {
	if r.Bytes > 0 {
		table = append(table, mq.Field{Key: prefix + "max-length-bytes", Value: int64(r.Bytes)})
	}
	if r.Seconds > 0 {
		table = append(table, mq.Field{Key: prefix + "max-age", Value: fmt.Sprint(r.Seconds, "s")})
	}
	return table
}

// streamArguments returns the arguments of the stream, without its type.
func (p *program) streamArguments(prefix string) mq.Table {
	args := retentionLimits(prefix, p.Retention)
	if p.SegmentBytes > 0 {
		args = append(args, mq.Field{Key: prefix + "stream-max-segment-size-bytes", Value: int64(p.SegmentBytes)})
	}
	if p.FilterBytes > 0 {
		args = append(args, mq.Field{Key: prefix + "stream-filter-size-bytes", Value: int64(p.FilterBytes)})
	}
	if p.Partition > 0 { // partitions have this value by default, and a redeclaration must match it
		args = append(args, mq.Field{Key: prefix + "queue-leader-locator", Value: "balanced"})
	}
	return args
}

// streamProperties returns the arguments in the format of the stream protocol.
func (p *program) streamProperties() (properties wire.Properties) {
	for _, f := range p.streamArguments("") {
		properties = append(properties, wire.Property{Key: f.Key, Value: fmt.Sprint(f.Value)})
	}
	return properties
}

// createSuperStream creates a super stream whose last partition is the program's stream. The other partitions
// are unused.
func (p *program) createSuperStream() error {
	create := &wire.CreateSuperStream{Name: superName, Arguments: p.streamProperties()}
	for i := range p.Partition {
		create.Partitions = append(create.Partitions, fmt.Sprint("unused-", i))
	}
	create.Partitions = append(create.Partitions, streamName)
	create.BindingKeys = create.Partitions
	return errors.Join(p.call(0, create, wire.StreamExists), p.declare(0, ops.Native))
}

// declare creates the stream over the given protocol, and the other objects of the vhost.
func (p *program) declare(node int, route ops.Route) error {
	if route == ops.Native {
		if err := p.call(node, &wire.Create{Stream: streamName, Arguments: p.streamProperties()}, wire.StreamExists); err != nil {
			return err
		}
	}
	return remote.CallOnce(p.cluster, node, p.vhost,
		amqp.QueueDeclare{
			Queue: streamName, Durable: true, Passive: route == ops.Native,
			Arguments: append(p.streamArguments("x-"), mq.Field{Key: "x-queue-type", Value: "stream"}),
		},
		amqp.QueueDeclare{Queue: queueName, Durable: true},
		amqp.QueueDeclare{Queue: expiringName, Durable: true, Arguments: mq.Table{
			{Key: "x-message-ttl", Value: int64(0)}, {Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: streamName},
		}},
		amqp.ExchangeDeclare{Exchange: exchangeName, Type: "fanout", Durable: true},
		amqp.QueueBind{Queue: streamName, Exchange: exchangeName},
		amqp.QueueBind{Queue: queueName, Exchange: exchangeName},
	)
}

// call sends a request on a new connection. The code alreadyDone means that an earlier attempt succeeded, and
// is not an error.
func (p *program) call(node int, request wire.Request, alreadyDone wire.Code) error {
	n, err := p.connect(node, request)
	if err == nil {
		return n.conn.Close()
	} else if wire.CodeOf(err) == alreadyDone {
		return nil
	}
	return err
}

func (p *program) deleteStream(node int, route ops.Route) error {
	if route == ops.Native {
		return p.call(node, &wire.Delete{Stream: streamName}, wire.StreamDoesNotExist)
	}
	return remote.CallOnce(p.cluster, node, p.vhost, amqp.QueueDelete{Queue: streamName})
}

// replaceStream deletes the stream and creates it again, retrying each operation until it succeeds. It records the
// whole period as the model.Break b.
func (p *program) replaceStream(s ops.Step, b *model.Break, create func(node int) error) error {
	b.Span = p.beginSpan()
	p.withHistory(func(h *model.History) { h.Breaks = append(h.Breaks, b) })
	err := pollUntilSuccess(func() error {
		s.Node++
		err := p.deleteStream(s.Node, s.Route)
		if err != nil {
			p.withHistory(func(*model.History) { p.mayBeMissingSince = min(p.mayBeMissingSince, b.From) })
		}
		return err
	})
	err = errors.Join(err, pollUntilSuccess(func() error {
		s.Node++
		return create(s.Node)
	}))
	p.withHistory(func(*model.History) {
		b.To = p.Now()
		if err != nil {
			p.mayBeMissingSince = min(p.mayBeMissingSince, b.From)
		}
	})
	time.Sleep(time.Microsecond) // gives later operations a timestamp after the break
	return err
}

func (p *program) redeclare(s ops.Step) error {
	return p.replaceStream(s, new(model.Break), func(node int) error { return p.declare(node, s.Route) })
}

var storedAgain = regexp.MustCompile(`the offset is (\d+) again`)

// resetOffset runs `warren ctl reset_offset`. If no offset is stored under the name, the refusal is recorded
// as a query that returned 0. If a client has stored one again, it is recorded as a reset and a query.
func (p *program) resetOffset(s ops.Step) error {
	reset := &model.Number{Span: p.beginSpan(), Op: model.Reset, Name: s.Name}
	p.withHistory(func(h *model.History) { h.Numbers = append(h.Numbers, reset) })
	request := api.Request{Verb: "reset_offset", VHost: p.vhost, Options: map[string]string{"stream": streamName, "reference": s.Name}}
	err := remote.Request(p.cluster, s.Node, http.MethodPost, api.ControlPath, request, nil)
	p.withHistory(func(h *model.History) {
		match := storedAgain.FindStringSubmatch(fmt.Sprint(err))
		if match != nil {
			query := &model.Number{Span: reset.Span, Op: model.QueryOffset, Name: s.Name}
			query.To = p.Now()
			query.Value, err = strconv.ParseUint(match[1], 10, 64)
			h.Numbers = append(h.Numbers, query)
		}
		if err != nil && strings.Contains(err.Error(), "no offset is stored") {
			reset.Op, err = model.QueryOffset, nil
		}
		if err == nil {
			reset.To = p.Now()
		}
	})
	return err
}

// setPolicy sets the stream's policy, or clears it if there are no limits.
func (p *program) setPolicy(node int, r ops.Retention) (err error) {
	request, path, definition := &model.Policy{Span: p.beginSpan(), Retention: r}, "/api/policies/"+p.vhost+"/retention", object{}
	p.withHistory(func(h *model.History) { h.Policies = append(h.Policies, request) })
	for _, f := range retentionLimits("", r) {
		definition[f.Key] = f.Value
	}
	if len(definition) == 0 {
		err = remote.Remove(p.cluster, node, path)
	} else {
		err = remote.Request(p.cluster, node, http.MethodPut, path, object{"pattern": "^" + streamName + "$", "definition": definition}, nil)
	}
	if err == nil {
		p.withHistory(func(*model.History) { request.To = p.Now() })
	}
	return err
}
