package manage

import (
	"context"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

func (n *Node) getQueue(ctx context.Context, name string, _ codec.Value) (response, error) {
	q, err := n.Session.InspectQueue(ctx, name)
	// The broker does not store whether an exclusive queue was declared as durable. Clients expect the default.
	q.Durable = q.Durable || q.Exclusive
	return response{statusOK, encodeQueue(&q)}, err
}

func (n *Node) declareQueue(ctx context.Context, name string, body codec.Value) (response, error) {
	if name == "" {
		return response{}, badRequest("declare queue with empty name not allowed")
	}
	op := mq.QueueDeclare{Name: name, Durable: true}
	fields := map[string]any{"durable": &op.Durable, "exclusive": &op.Exclusive, "auto_delete": &op.AutoDelete, "arguments": &op.Args}
	if err := readProperties("queue", body, fields); err != nil {
		return response{}, err
	}
	declared, err := n.Session.Change(ctx, op)
	if err != nil {
		return response{}, err
	}
	q, err := n.Session.InspectQueue(ctx, name)
	// The broker treats classic and quorum as equivalent, but clients of this link expect the type that they ask for.
	if wanted, _ := op.Args.String("x-queue-type"); err == nil && wanted != "" && wanted != q.Type {
		err = mq.Errorf(mq.PreconditionFailed, "inequivalent arg 'x-queue-type' for queue '%s' in vhost '%s': received '%s' but current is '%s'",
			name, q.VHost, wanted, q.Type)
	}
	q.Durable = op.Durable
	if declared.Created {
		return response{statusCreated, encodeQueue(&q)}, err
	}
	return response{statusOK, encodeQueue(&q)}, err
}

func encodeQueue(q *mq.QueueDetails) []byte {
	args := q.Args
	if _, hasType := args.Get("x-queue-type"); !hasType { // RabbitMQ stores the type of every queue
		args = append(mq.Table{{Key: "x-queue-type", Value: q.Type}}, args...)
	}
	var o object
	o.addString("name", q.Name)
	o.addString("vhost", q.VHost)
	o.addString("type", q.Type)
	o.addBool("durable", q.Durable)
	o.addBool("exclusive", q.Exclusive)
	o.addBool("auto_delete", q.AutoDelete)
	o.add("arguments", amqp10.AppendArguments(nil, args))
	if q.Leader != "" {
		o.addString("leader", q.Leader)
	}
	o.add("replicas", codec.AppendArray(nil, codec.String, q.Replicas...))
	o.add("message_count", codec.AppendUlong(nil, q.Messages))
	o.add("consumer_count", codec.AppendUint(nil, q.Consumers))
	return o.appendTo(nil)
}

func (n *Node) deleteQueue(ctx context.Context, name string, _ codec.Value) (response, error) {
	return n.removeMessages(ctx, mq.QueueDelete{Name: name})
}

func (n *Node) purgeQueue(ctx context.Context, name string, _ codec.Value) (response, error) {
	return n.removeMessages(ctx, mq.QueuePurge{Name: name})
}

// removeMessages applies an operation whose response is the number of removed messages.
func (n *Node) removeMessages(ctx context.Context, op mq.Op) (response, error) {
	removed, err := n.Session.Change(ctx, op)
	var o object
	o.add("message_count", codec.AppendUlong(nil, uint64(removed.Messages)))
	return response{statusOK, o.appendTo(nil)}, err
}
