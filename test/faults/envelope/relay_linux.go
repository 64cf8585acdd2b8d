package envelope

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"warren/amqp/wire"
	"warren/mq"
)

const (
	relayName = "relay"                // of the exchange and the queue that precede the input exchange
	relayIdle = 200 * time.Millisecond // without deliveries, after which a worker commits an incomplete batch
)

// entryExchange returns the exchange to which the publishers send.
func (l Load) entryExchange() string {
	if l.Relay > 0 {
		return relayName
	}
	return inputExchange
}

func (r *run) declareRelay() {
	r.call("/", &wire.ExchangeDeclare{Exchange: relayName, Type: "fanout", Durable: true},
		&wire.QueueDeclare{Queue: relayName, Durable: true, Arguments: mq.Table{{Key: "x-atomic-transactions", Value: true}}},
		&wire.QueueBind{Queue: relayName, Exchange: relayName})
}

// startRelay starts one worker on each node.
func (r *run) startRelay() {
	for node := range r.load.Nodes {
		r.clients.Go(func() {
			r.runWithRetry(fmt.Sprintf("relay worker %d", node), func(ctx context.Context) error {
				socket, err := r.dial(ctx, node, amqp)
				if err != nil {
					return err
				}
				return (&relayWorker{Conn: socket, run: r}).work()
			})
		})
	}
}

// relayWorker passes messages from the relay queue to the input exchange in atomic transactions.
type relayWorker struct {
	net.Conn
	run         *run
	uncommitted int
	lastTag     uint64
}

// work uses one connection until it fails.
func (w *relayWorker) work() error {
	r := w.run
	c, err := openAMQP(w, "/")
	if err != nil {
		return err
	}
	sender, receiver := newAMQPEncoder(r.messages, inputExchange), amqpReceiver{amqpConn: c, messageCodec: r.messages}
	err = c.call(1, &wire.BasicQos{PrefetchCount: uint16(r.load.Relay)}, &wire.TxSelect{}, &wire.BasicConsume{Queue: relayName})
	var out []byte
	for err == nil {
		var m wire.Method
		m, err = c.nextMethod()
		switch m := m.(type) {
		case *wire.TxCommitOk:
			r.recordProgress()
		case *wire.BasicCancel:
			return errors.New("the node cancelled the consumer")
		case *wire.BasicDeliver:
			tag := m.DeliveryTag
			number, readErr := receiver.readContent()
			if readErr != nil {
				return readErr
			}
			out = sender.appendMessage(out[:0], number, 0)
			w.uncommitted, w.lastTag = w.uncommitted+1, tag
			if _, err = w.Write(out); err == nil && w.uncommitted == r.load.Relay {
				err = w.commit()
			}
		}
	}
	return err
}

func (w *relayWorker) commit() error {
	w.uncommitted = 0
	_, err := w.Write(wire.AppendMethod(wire.AppendAck(nil, 1, w.lastTag, true), 1, &wire.TxCommit{}))
	return err
}

// Read commits an incomplete batch if no data arrives for relayIdle.
func (w *relayWorker) Read(p []byte) (int, error) {
	if w.uncommitted > 0 {
		_ = w.SetReadDeadline(time.Now().Add(relayIdle)) // the read reports a closed socket
		n, err := w.Conn.Read(p)
		_ = w.SetReadDeadline(time.Time{})
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if err := w.commit(); err != nil {
			return 0, err
		}
	}
	return w.Conn.Read(p)
}
