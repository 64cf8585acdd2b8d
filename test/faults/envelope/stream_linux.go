package envelope

import (
	"fmt"
	"io"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/chunk"
	"warren/mq/format"
)

// streamSender sends each message to every stream, because the stream protocol has no exchanges.
type streamSender struct {
	client *wire.Client
	messageCodec
	entry         []byte
	confirmCounts map[uint64]int // the streams that have confirmed each sequence number
	readyReceipts []receipt
}

func newStreamSender(socket io.ReadWriter, m messageCodec) (sender, error) {
	client, err := wire.Connect(socket, "guest", "guest", "/")
	for queue := 0; err == nil && queue < m.load.Queues; queue++ {
		_, err = client.Call(&wire.DeclarePublisher{Publisher: uint8(queue), Stream: queueName(queue)})
	}
	entry := chunk.AppendEntry(nil, amqp10.AppendMessage(nil, format.Encode("", "", m.properties(0), m.body)))
	return &streamSender{client: client, messageCodec: m, entry: entry, confirmCounts: map[uint64]int{}}, err
}

func (s *streamSender) appendMessage(dst []byte, number, sequence int) []byte {
	s.writeNumber(s.entry, len(s.entry)-len(s.body), number)
	publish := wire.Publish{Entries: []mq.StreamEntry{{ID: uint64(sequence), Entry: s.entry}}}
	for queue := range s.load.Queues {
		publish.Publisher = uint8(queue)
		dst = wire.Append(dst, &publish)
	}
	return dst
}

// appendCommit appends nothing, because this protocol always confirms.
func (s *streamSender) appendCommit(dst []byte, _ int) []byte { return dst }

func (s *streamSender) nextReceipt() (receipt, error) {
	for len(s.readyReceipts) == 0 {
		cmd, err := s.client.Next()
		if err != nil {
			return receipt{}, err
		}
		confirm, ok := cmd.(*wire.PublishConfirm)
		if !ok {
			return receipt{}, unexpectedCommandError(cmd)
		}
		for _, id := range confirm.IDs {
			if s.confirmCounts[id]++; s.confirmCounts[id] == s.load.Queues {
				delete(s.confirmCounts, id)
				s.readyReceipts = append(s.readyReceipts, receipt{sequence: int(id)})
			}
		}
	}
	r := s.readyReceipts[0]
	s.readyReceipts = s.readyReceipts[1:]
	return r, nil
}

func unexpectedCommandError(cmd wire.Command) error {
	return fmt.Errorf("the node sent %s: %.200s", cmd.Key(), fmt.Sprintf("%+v", cmd))
}

// streamReceiver is the receiver for the stream protocol. Its prefetch counts chunks, not messages.
type streamReceiver struct {
	client *wire.Client
	messageCodec
	*consumer
	currentSubscription int    // the subscription that entries belongs to
	entries             []byte // the unread entries of the current chunk
}

func newStreamReceiver(socket io.ReadWriter, c *consumer) (receiver, error) {
	client, err := wire.Connect(socket, "guest", "guest", "/")
	return &streamReceiver{client: client, messageCodec: c.run.messages, consumer: c}, err
}

func (r *streamReceiver) appendSubscribe(dst []byte, index int) []byte {
	return wire.Append(dst, &wire.Subscribe{Subscription: uint8(index), Stream: r.subscriptions[index].queueName(), Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: uint16(r.prefetch)})
}

func (r *streamReceiver) nextDelivery() (d delivery, err error) {
	for len(r.entries) == 0 {
		if err := r.readFrame(); err != nil {
			return d, err
		}
	}
	entry, rest, ok := chunk.SplitEntry(r.entries)
	if !ok || len(entry.Data()) < len(r.body) {
		return d, corruptionError("a chunk has a truncated entry")
	}
	r.entries, d.subscription = rest, r.currentSubscription
	if len(rest) == 0 {
		d.tag = 1 // the credit to return
	}
	data := entry.Data()
	if d.number, err = r.parseNumber(data); err == nil {
		err = r.checkBody(d.number, 0, data[len(data)-len(r.body):])
	}
	return d, err
}

func (r *streamReceiver) readFrame() error {
	cmd, err := r.client.Next()
	switch cmd := cmd.(type) {
	case nil:
		return err
	case *wire.Deliver:
		r.currentSubscription, r.entries = int(cmd.Subscription), cmd.Entries()
		return nil
	case *wire.Response:
		if cmd.Code == wire.OK {
			r.onSubscribed()
			return nil
		}
	}
	return unexpectedCommandError(cmd)
}

func (r *streamReceiver) appendAck(dst []byte, d delivery) []byte {
	if d.tag == 0 {
		return dst
	}
	return wire.Append(dst, &wire.Credit{Subscription: uint8(d.subscription), Credit: uint16(d.tag)})
}
