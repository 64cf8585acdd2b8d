package envelope

import (
	"time"

	"warren/amqp/wire"
)

// The pause after basic.get-empty doubles within these limits.
const pollPauseMin, pollPauseMax = time.Millisecond, 2 * time.Second

// pollingReceiver keeps one basic.get in flight on the channel of each subscription.
type pollingReceiver struct {
	*amqpReceiver
	pauses  []time.Duration // by subscription; 0 until its first response
	nextGet []byte          // follows the acknowledgement of the last delivery
}

func newPollingReceiver(r *amqpReceiver) *pollingReceiver {
	return &pollingReceiver{amqpReceiver: r, pauses: make([]time.Duration, len(r.subscriptions))}
}

func (r *pollingReceiver) appendSubscribe(dst []byte, index int) []byte {
	return wire.AppendMethod(dst, uint16(index+1), &wire.BasicGet{Queue: r.queueOf(index), NoAck: r.acks == ackAuto})
}

// nextDelivery ignores the errors of writes, because the next read reports why a connection has ended.
func (r *pollingReceiver) nextDelivery() (delivery, error) {
	_ = r.flushAcks()
	_, _ = r.Write(r.nextGet)
	for {
		f, err := r.frames.Next()
		if err != nil {
			return delivery{}, err
		}
		m, err := r.parseMethodFrame(f)
		if err != nil {
			return delivery{}, err
		}
		index := int(f.Channel) - 1
		switch m := m.(type) {
		case *wire.BasicGetEmpty:
			r.recordResponse(index, 2*r.pauses[index])
			get := r.appendSubscribe(nil, index)
			time.AfterFunc(r.pauses[index], func() { _, _ = r.Write(get) })
		case *wire.BasicGetOk:
			r.recordResponse(index, 0)
			r.nextGet = r.appendSubscribe(r.nextGet[:0], index)
			d := delivery{subscription: index, tag: m.DeliveryTag}
			d.number, err = r.readContent()
			return d, err
		}
	}
}

// recordResponse sets the pause of a subscription, which its first response has established.
func (r *pollingReceiver) recordResponse(index int, pause time.Duration) {
	if r.pauses[index] == 0 {
		r.onSubscribed()
	}
	r.pauses[index] = min(max(pause, pollPauseMin), pollPauseMax)
}
