package manage

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"warren/amqp/v10/address"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
	"warren/mq/fieldtable"
)

func (n *Node) bind(ctx context.Context, body codec.Value) (response, error) {
	var b mq.Binding
	var queue, exchange string
	fields := map[string]any{"source": &b.Source, "destination_queue": &queue, "destination_exchange": &exchange, "binding_key": &b.Key, "arguments": &b.Args}
	if err := readProperties("binding", body, fields); err != nil {
		return response{}, err
	}
	if err := completeBinding(&b, queue, exchange); err != nil {
		return response{}, err
	}
	if b.ToExchange {
		return n.change(ctx, mq.ExchangeBind{Source: b.Source, Destination: b.Destination, RoutingKey: b.Key, Args: b.Args})
	}
	return n.change(ctx, mq.QueueBind{Exchange: b.Source, Queue: b.Destination, RoutingKey: b.Key, Args: b.Args})
}

// completeBinding sets the destination of a binding to a queue or an exchange, and checks its names.
func completeBinding(b *mq.Binding, queue, exchange string) error {
	b.Destination, b.ToExchange = cmp.Or(queue, exchange), queue == ""
	switch {
	case (queue == "") == (exchange == ""):
		return badRequest("a binding needs one destination: a queue or an exchange")
	case len(b.Key) > address.NameBytesMax:
		return badRequest("the binding key has %d bytes, the limit is %d", len(b.Key), address.NameBytesMax)
	}
	return cmp.Or(checkName(b.Source), checkName(b.Destination))
}

// parseSelector parses the parameters that select bindings, such as "src=X;dstq=Q;key=K;args=HASH".
func parseSelector(text, separator string) (b mq.Binding, argsHash string, err error) {
	var queue, exchange string
	fields := map[string]*string{"src": &b.Source, "dstq": &queue, "dste": &exchange, "key": &b.Key, "args": &argsHash}
	for parameter := range strings.SplitSeq(text, separator) {
		key, escaped, _ := strings.Cut(parameter, "=")
		value, ok := address.Unescape(escaped)
		if !ok || fields[key] == nil {
			return b, "", badRequest("bad binding parameter %.300q", parameter)
		}
		*fields[key] = value
	}
	err = completeBinding(&b, queue, exchange)
	return b, argsHash, err
}

// queryEscaper rewrites a query so that its values are escaped as in a path.
var queryEscaper = strings.NewReplacer("+", "%20", "/", "%2F")

func (n *Node) listBindings(ctx context.Context, query string) (response, error) {
	like, _, err := parseSelector(queryEscaper.Replace(query), "&")
	if err != nil {
		return response{}, err
	}
	bindings, err := n.Session.ListBindings(ctx, like)
	list, start := codec.Begin(nil, codec.List)
	for _, b := range bindings {
		list = appendBinding(list, b)
	}
	return response{statusOK, codec.Finish(list, start, len(bindings))}, err
}

func appendBinding(dst []byte, b mq.Binding) []byte {
	property, parameter := "destination_queue", "dstq"
	if b.ToExchange {
		property, parameter = "destination_exchange", "dste"
	}
	var o object
	o.addString("source", b.Source)
	o.addString(property, b.Destination)
	o.addString("binding_key", b.Key)
	o.add("arguments", amqp10.AppendArguments(nil, b.Args))
	o.addString("location", fmt.Sprintf("/bindings/src=%s;%s=%s;key=%s;args=%s",
		address.Escape(b.Source), parameter, address.Escape(b.Destination), address.Escape(b.Key), hashArguments(b.Args)))
	return o.appendTo(dst)
}

// hashArguments identifies the sorted arguments of a binding in its location. It is empty if there are none.
func hashArguments(args mq.Table) string {
	if len(args) == 0 {
		return ""
	}
	sum := sha256.Sum256(fieldtable.Append(nil, args))
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// unbind removes the binding at a location. A missing binding is not an error.
func (n *Node) unbind(ctx context.Context, location string) (response, error) {
	b, argsHash, err := parseSelector(location, ";")
	if err != nil {
		return response{}, err
	}
	if argsHash != "" {
		candidates, err := n.Session.ListBindings(ctx, b)
		for _, candidate := range candidates {
			if hashArguments(candidate.Args) == argsHash {
				b.Args = candidate.Args
			}
		}
		if b.Args == nil {
			return response{status: statusNoContent}, err
		}
	}
	if b.ToExchange {
		return n.change(ctx, mq.ExchangeUnbind{Source: b.Source, Destination: b.Destination, RoutingKey: b.Key, Args: b.Args})
	}
	return n.change(ctx, mq.QueueUnbind{Exchange: b.Source, Queue: b.Destination, RoutingKey: b.Key, Args: b.Args})
}
