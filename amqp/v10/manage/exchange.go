package manage

import (
	"context"
	"errors"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

func (n *Node) declareExchange(ctx context.Context, name string, body codec.Value) (response, error) {
	op := mq.ExchangeDeclare{Name: name, Type: "direct", Durable: true}
	fields := map[string]any{"type": &op.Type, "durable": &op.Durable, "auto_delete": &op.AutoDelete, "internal": &op.Internal, "arguments": &op.Args}
	if err := readProperties("exchange", body, fields); err != nil {
		return response{}, err
	}
	if err := checkName(op.Type); err != nil {
		return response{}, err
	}
	result, err := n.change(ctx, op)
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.PreconditionFailed {
		if _, missing := n.Session.Change(ctx, mq.ExchangeDeclare{Name: name, Passive: true}); missing != nil {
			return result, badRequest("%s", e.Text) // only an existing exchange can conflict
		}
	}
	return result, err
}

func (n *Node) deleteExchange(ctx context.Context, name string, _ codec.Value) (response, error) {
	return n.change(ctx, mq.ExchangeDelete{Name: name})
}
