package stomp

import (
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"
	"unicode/utf8"

	"warren/frontend/stomp/wire"
	"warren/mq"
	"warren/mq/queuearg"
)

const (
	subscriptionQueuePrefix = "stomp-subscription-"
	// declaredQueuesMax is how many names of declared queues a connection remembers.
	declaredQueuesMax = 4096
)

// parseQueueDeclaration returns the queue that a frame asks for, with RabbitMQ's defaults for its destination.
func parseQueueDeclaration(f *wire.Frame, d destination) (mq.QueueDeclare, error) {
	values := headerValues{frame: f}
	q := mq.QueueDeclare{Name: strings.Clone(d.key), Durable: d.kind == kindQueue, Args: parseQueueArguments(&values)}
	if f.Command == "SUBSCRIBE" { // in a SEND, persistent describes the message
		q.Durable = values.boolean("persistent", q.Durable)
	}
	q.Durable = values.boolean("durable", q.Durable)
	q.AutoDelete = values.boolean("auto-delete", !q.Durable || d.kind != kindQueue)
	q.Exclusive = values.boolean("exclusive", !q.Durable || d.kind == kindExchange)
	if kind, _ := q.Args.String("x-queue-type"); kind == "quorum" || kind == "stream" {
		q.Durable, q.Exclusive = true, false
	}
	if d.kind != kindQueue {
		q.Name, q.IsNameRandom = subscriptionQueueName(f, d)
		if q.Name == "" || len(q.Name) > nameBytesMax {
			values.reject("x-queue-name", q.Name, "1 to 255 bytes long")
		}
	}
	// AMQP methods accept only UTF-8. The broker removes line ends from a name, but not from a routing key.
	if !utf8.ValidString(d.key) || !utf8.ValidString(q.Name) || strings.ContainsAny(q.Name, "\r\n") {
		return q, rejection("Invalid destination", "Queue names and binding keys must be UTF-8, and queue names must not contain line ends\n")
	}
	return q, values.err
}

// parseQueueArguments returns the queue arguments among the headers. It accepts the arguments that RabbitMQ
// accepts, and Warren's own. Any other could make the redeclaration of a queue that was migrated from RabbitMQ
// fail as inequivalent. The broker validates the values.
func parseQueueArguments(values *headerValues) (args mq.Table) {
	for _, h := range values.frame.Headers {
		switch h.Name {
		case "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-queue-type", "x-max-age":
			args = append(args, mq.Field{Key: strings.Clone(h.Name), Value: strings.Clone(strings.Trim(h.Value, " "))})
		case "x-expires", "x-message-ttl", "x-max-length", "x-max-length-bytes", "x-max-priority",
			"x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes":
			args = append(args, mq.Field{Key: strings.Clone(h.Name), Value: values.integer(h.Name, math.MinInt64, math.MaxInt64)})
		case queuearg.AtomicTransactions:
			args = append(args, mq.Field{Key: queuearg.AtomicTransactions, Value: values.boolean(h.Name, false)})
		}
	}
	return args
}

// copyDeclarationHeaders returns a copy of a SEND with only the headers that parseQueueDeclaration may read.
func copyDeclarationHeaders(f *wire.Frame) *wire.Frame {
	copied := &wire.Frame{Command: "SEND"}
	for _, h := range f.Headers {
		if strings.HasPrefix(h.Name, "x-") || h.Name == "durable" || h.Name == "auto-delete" || h.Name == "exclusive" {
			copied.Headers = append(copied.Headers, wire.Header{Name: strings.Clone(h.Name), Value: strings.Clone(h.Value)})
		}
	}
	return copied
}

// isDurable reports whether a SUBSCRIBE or an UNSUBSCRIBE refers to a durable subscription.
func isDurable(f *wire.Frame) bool {
	values := headerValues{frame: f}
	return values.boolean("durable", false) || values.boolean("persistent", false)
}

// subscriptionQueueName names the queue of a subscription to a topic or an exchange. A durable
// subscription has the same name as in RabbitMQ, so that it finds its migrated queue. That name is
// the MD5 of the tuple {Key, ID} in Erlang's external term format.
func subscriptionQueueName(f *wire.Frame, d destination) (name string, isRandom bool) {
	if name, ok := f.Lookup("x-queue-name"); ok {
		return strings.Clone(name), false
	}
	if !isDurable(f) {
		return randomName(subscriptionQueuePrefix), true
	}
	const version, tuple, emptyList, text = 131, 104, 106, 107
	term := []byte{version, tuple, 2}
	for _, s := range [...]string{d.key, f.Get("id", "")} {
		if s == "" {
			term = append(term, emptyList)
		} else {
			term = append(binary.BigEndian.AppendUint16(append(term, text), uint16(len(s))), s...)
		}
	}
	sum := md5.Sum(term)
	return subscriptionQueuePrefix + base64.RawURLEncoding.EncodeToString(sum[:]), false
}

func randomName(prefix string) string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// declareOnce declares the queue of a /queue destination, unless this connection has declared it before.
// Later frames therefore need not repeat the queue's arguments.
func (c *connection) declareOnce(f *wire.Frame, d destination) error {
	if d.kind != kindQueue || c.declaredQueues[d.key] {
		return nil
	}
	q, err := parseQueueDeclaration(f, d)
	if err != nil {
		return err
	}
	if _, err := c.changeTopology(q); err != nil {
		return err
	}
	if c.declaredQueues == nil || len(c.declaredQueues) >= declaredQueuesMax {
		c.declaredQueues = map[string]bool{}
	}
	c.declaredQueues[q.Name] = true
	return nil
}
