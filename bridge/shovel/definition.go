package shovel

import (
	"math"
	"slices"
	"time"

	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/broker/arguments"
	"warren/mq"
	"warren/mq/format"
)

const (
	amqp10 = "amqp10"

	prefetchDefault       = 1000
	reconnectDelayDefault = 5 * time.Second
	// lifetimeMin replaces a shorter src-delete-after-duration, as in RabbitMQ.
	lifetimeMin = time.Minute
	secondsMax  = math.MaxInt32
	countMax    = 1 << 53
)

// The values of definition.deleteAfter that are not counts.
const (
	never       = -1
	queueLength = -2
)

// definition is a parsed parameter.
type definition struct {
	source, destination end

	ackMode        pump.AckMode
	reconnectDelay time.Duration
	prefetch       uint16
	consumerName   string
	consumerArgs   mq.Table
	deleteAfter    int64
	lifetime       time.Duration // 0 if unlimited
	// originalCluster is the id of the cluster that this one was restored from.
	originalCluster string

	properties                      format.Properties
	forwardHeaders, timestampHeader bool
	deduplicate                     bool
	dedupKey                        string
}

// end has the settings that the source and the destination have in common.
type end struct {
	prefix      string // of its keys
	protocol    string
	uris        []uri.URI
	uriTexts    []any // the strings that uris come from
	queue       string
	queueArgs   mq.Table
	predeclared bool
	// These are nil if absent, because the default exchange and the empty key are values.
	exchange, key *string
	amqp10Address string
}

// address returns the keys that name the end's queue or exchange.
func (e *end) address() (t mq.Table) {
	add := func(key string, value *string, present bool) {
		if present {
			t = append(t, mq.Field{Key: e.prefix + key, Value: *value})
		}
	}
	add("address", &e.amqp10Address, e.amqp10Address != "")
	add("queue", &e.queue, e.queue != "")
	add("exchange", e.exchange, e.exchange != nil)
	add("exchange-key", e.key, e.key != nil)
	return t
}

func parse(value []byte) (*definition, error) {
	o, err := decode(value)
	if err != nil {
		return nil, err
	}
	d := &definition{source: parseEnd(o, "src-"), destination: parseEnd(o, "dest-"), reconnectDelay: reconnectDelayDefault}
	d.ackMode, _ = pump.ParseAckMode(o.choice("ack-mode", pump.OnConfirm.String(), pump.OnPublish.String(), pump.NoAck.String()))
	if seconds, ok := o.number("reconnect-delay", 0, secondsMax); ok {
		d.reconnectDelay = time.Duration(seconds * float64(time.Second))
	}
	d.parseSource(o)
	d.parseDestination(o)
	o.finish()
	// A misspelled key is the likeliest cause of a missing one, so it is reported first.
	if s := &d.source; s.protocol != amqp10 && s.queue == "" && (s.exchange == nil || *s.exchange == "") {
		o.fail("src-queue", "set either this key or src-exchange, which cannot be the default exchange")
	}
	return d, *o.err
}

func parseEnd(o object, prefix string) end {
	e := end{prefix: prefix, protocol: o.choice(prefix+"protocol", "amqp091", "local", amqp10)}
	var err error
	if v, ok := o.take(prefix + "uri"); !ok {
		o.fail(prefix+"uri", "this key is required; amqp:// means this cluster")
	} else if e.uris, err = uri.ParseList(v); err != nil {
		o.fail(prefix+"uri", "%v", err)
	} else if e.uriTexts, ok = v.([]any); !ok {
		e.uriTexts = []any{v}
	}
	if e.protocol == amqp10 {
		if e.amqp10Address = o.name(prefix + "address"); e.amqp10Address == "" {
			o.fail(prefix+"address", "this key is required for amqp10")
		}
		return e
	}
	e.queue, e.exchange, e.key = o.name(prefix+"queue"), o.text(prefix+"exchange"), o.text(prefix+"exchange-key")
	e.queueArgs, e.predeclared = o.table(prefix+"queue-args"), o.boolean(prefix+"predeclared", false)
	if e.queue != "" {
		if e.exchange != nil {
			o.fail(prefix+"exchange", "set either this key or %squeue", prefix)
		}
		e.key = nil // RabbitMQ accepts the key, and gives the queue precedence
	}
	// Another broker may know arguments that this one refuses.
	if i := slices.IndexFunc(e.uris, uri.URI.IsLocal); i >= 0 && !e.predeclared {
		if err := arguments.CheckQueue(e.uris[i].VHost(), e.queue, e.queueArgs); err != nil {
			o.fail(prefix+"queue-args", "%v", err)
		}
	}
	return e
}

func (d *definition) parseSource(o object) {
	d.prefetch = prefetchDefault
	if n, ok := o.integer(o.orLegacy("src-prefetch-count", "prefetch-count"), 0, math.MaxInt32); ok {
		d.prefetch = uint16(min(n, math.MaxUint16))
	}
	if name := o.text("src-consumer-name"); name != nil {
		d.consumerName = *name
	}
	d.originalCluster = o.name("original-cluster-id")
	d.consumerArgs = o.table("src-consumer-args")
	if seconds, ok := o.integer("src-delete-after-duration", 1, secondsMax); ok {
		d.lifetime = max(time.Duration(seconds)*time.Second, lifetimeMin)
	}

	key := o.orLegacy("src-delete-after", "delete-after")
	d.deleteAfter = never
	if _, isWord := o.values[key].(string); isWord {
		if word, _ := o.take(key); word == "queue-length" {
			d.deleteAfter = queueLength
		} else if word != "never" {
			o.fail(key, "must be never, queue-length or a number")
		}
	} else if n, ok := o.integer(key, 0, countMax); ok {
		if d.deleteAfter = n; d.ackMode == pump.NoAck {
			o.fail(key, "a number needs the ack-mode on-confirm or on-publish")
		}
	}
}

func (d *definition) parseDestination(o object) {
	d.forwardHeaders = o.boolean(o.orLegacy("dest-add-forward-headers", "add-forward-headers"), false)
	d.timestampHeader = o.boolean(o.orLegacy("dest-add-timestamp-header", "add-timestamp-header"), false)
	if d.destination.protocol == amqp10 { // the shovel does not run
		for _, key := range []string{"dest-properties", "dest-application-properties", "dest-message-annotations"} {
			o.take(key)
		}
		return
	}
	d.properties = parseProperties(o.nested(o.orLegacy("dest-publish-properties", "publish-properties")))
	d.deduplicate, d.dedupKey = o.boolean("deduplicate", true), o.name("dedup-key")
	if d.dedupKey != "" && (!d.deduplicate || d.ackMode != pump.OnConfirm) {
		o.fail("dedup-key", "needs the ack-mode on-confirm, and deduplicate must not be false")
	}
}

func parseProperties(o object) (p format.Properties) {
	for _, x := range []struct {
		key      string
		property format.Property
		field    *string
	}{
		{"content_type", format.HasContentType, &p.ContentType}, {"content_encoding", format.HasContentEncoding, &p.ContentEncoding},
		{"correlation_id", format.HasCorrelationID, &p.CorrelationID}, {"reply_to", format.HasReplyTo, &p.ReplyTo},
		{"expiration", format.HasExpiration, &p.Expiration}, {"message_id", format.HasMessageID, &p.MessageID},
		{"type", format.HasType, &p.Type}, {"user_id", format.HasUserID, &p.UserID}, {"app_id", format.HasAppID, &p.AppID},
	} {
		if s := o.text(x.key); s != nil {
			p.Present, *x.field = p.Present|x.property, *s
		}
	}
	if p.Has(format.HasExpiration) && format.TTL(format.Encode("", "", p, nil)) < 0 {
		o.fail("expiration", "must be a string with a number of milliseconds")
	}
	if s := o.text("cluster_id"); s != nil {
		p.SetClusterID(*s)
	}
	if n, ok := o.integer("delivery_mode", 1, 2); ok {
		p.Present, p.DeliveryMode = p.Present|format.HasDeliveryMode, uint8(n)
	}
	if n, ok := o.integer("priority", 0, math.MaxUint8); ok {
		p.Present, p.Priority = p.Present|format.HasPriority, uint8(n)
	}
	if n, ok := o.integer("timestamp", 0, countMax); ok {
		p.Present, p.Timestamp = p.Present|format.HasTimestamp, time.Unix(n, 0)
	}
	o.finish()
	return p
}
