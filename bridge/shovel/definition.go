package shovel

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"warren/bridge/jsonkey"
	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/broker/topology/arguments"
	"warren/management/api"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// The protocols of an end. local is amqp091 that does not convert AMQP 1.0 messages.
const (
	protocol091   = "amqp091"
	protocolLocal = "local"
	protocol10    = "amqp10"
)

const (
	prefetchDefault       = 1000
	reconnectDelayDefault = 5 * time.Second
	// lifetimeMin is the minimum src-delete-after-duration. As in RabbitMQ, shorter values are raised to it.
	lifetimeMin = time.Minute
	secondsMax  = math.MaxInt32
	countMax    = 1 << 53
)

// The values of definition.deleteAfter that are not counts.
const (
	deleteNever            = -1
	deleteAfterQueueLength = -2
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

	properties                      basic.Properties
	forwardHeaders, timestampHeader bool
	deduplicate                     bool
	dedupKey                        string

	// unsupported is why the shovel cannot run. See bridge.Needs.Unsupported.
	unsupported error
}

// end holds the settings of a shovel's source or destination.
type end struct {
	prefix      string // "src-" or "dest-"
	protocol    string
	uris        []uri.URI
	uriTexts    []any // the strings that uris come from
	queue       string
	queueArgs   mq.Table
	predeclared bool
	// exchange and key are nil if absent, because the empty string is a valid value for both.
	exchange, key *string

	amqp10Address string
	capabilities  []string
	overrides     amqp10.Overrides
}

// addressFields returns the keys that name the end's queue or exchange.
func (e *end) addressFields() (t mq.Table) {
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

func parseDefinition(value []byte) (*definition, error) {
	o, isObject := jsonkey.Decode(value)
	if !isObject {
		return nil, errors.New("a shovel's definition must be a JSON object")
	}
	d := &definition{source: parseEnd(o, "src-"), destination: parseEnd(o, "dest-"), reconnectDelay: reconnectDelayDefault}
	d.ackMode, _ = pump.ParseAckMode(o.Choice("ack-mode", pump.OnConfirm.String(), pump.OnPublish.String(), pump.NoAck.String()))
	if seconds, ok := o.Number("reconnect-delay", 0, secondsMax); ok {
		d.reconnectDelay = time.Duration(seconds * float64(time.Second))
	}
	d.parseSource(o)
	d.parseDestination(o)
	d.unsupported = cmp.Or(d.unsupported, d.checkAMQP10Source())
	o.Finish()
	// A misspelled key is the likeliest cause of a missing one, so it is reported first.
	if s := &d.source; !s.isAMQP10() && s.queue == "" && (s.exchange == nil || *s.exchange == "") {
		o.Fail("src-queue", "set either this key or src-exchange, which cannot be the default exchange")
	}
	return d, o.Err()
}

func parseEnd(o jsonkey.Object, prefix string) end {
	e := end{prefix: prefix, protocol: o.Choice(prefix+"protocol", protocol091, protocolLocal, protocol10)}
	var err error
	if v, ok := o.Take(prefix + "uri"); !ok {
		o.Fail(prefix+"uri", "this key is required; amqp:// means this cluster")
	} else if e.uris, err = uri.ParseList(v); err != nil {
		o.Fail(prefix+"uri", "%v", err)
	} else if e.uriTexts, ok = v.([]any); !ok {
		e.uriTexts = []any{v}
	}
	if e.isAMQP10() {
		e.parseAMQP10(o)
		return e
	}
	if _, hasAddress := o.Take(prefix + "address"); hasAddress {
		o.Fail(prefix+"address", "this key needs %sprotocol to be amqp10", prefix)
	}
	e.queue, e.exchange, e.key = o.Name(prefix+"queue"), o.Text(prefix+"exchange"), o.Text(prefix+"exchange-key")
	e.queueArgs, e.predeclared = parseTable(o, prefix+"queue-args"), o.Boolean(prefix+"predeclared", false)
	if e.queue != "" {
		if e.exchange != nil {
			o.Fail(prefix+"exchange", "set either this key or %squeue", prefix)
		}
		e.key = nil // RabbitMQ accepts the key, and gives the queue precedence
	}
	// Validate the arguments only for this cluster. Another broker may support arguments that Warren refuses.
	if i := slices.IndexFunc(e.uris, uri.URI.IsLocal); i >= 0 && !e.predeclared {
		if err := arguments.CheckQueue(e.uris[i].VHost(), e.queue, e.queueArgs); err != nil {
			o.Fail(prefix+"queue-args", "%v", err)
		}
	}
	return e
}

func (d *definition) parseSource(o jsonkey.Object) {
	d.prefetch = prefetchDefault
	if n, ok := o.Integer(o.OrLegacy("src-prefetch-count", "prefetch-count"), 0, math.MaxInt32); ok {
		d.prefetch = uint16(min(n, math.MaxUint16))
	}
	if name := o.Text("src-consumer-name"); name != nil {
		d.consumerName = *name
	}
	d.originalCluster = o.Name("original-cluster-id")
	d.consumerArgs = parseTable(o, "src-consumer-args")
	if seconds, ok := o.Integer("src-delete-after-duration", 1, secondsMax); ok {
		d.lifetime = max(time.Duration(seconds)*time.Second, lifetimeMin)
	}

	key := o.OrLegacy("src-delete-after", "delete-after")
	d.deleteAfter = deleteNever
	if _, isWord := o.Unread()[key].(string); isWord {
		if word, _ := o.Take(key); word == "queue-length" {
			d.deleteAfter = deleteAfterQueueLength
		} else if word != "never" {
			o.Fail(key, "must be never, queue-length or a number")
		}
	} else if n, ok := o.Integer(key, 0, countMax); ok {
		if d.deleteAfter = n; d.ackMode == pump.NoAck {
			o.Fail(key, "a number needs the ack-mode on-confirm or on-publish")
		}
	}
}

func (d *definition) parseDestination(o jsonkey.Object) {
	d.forwardHeaders = o.Boolean(o.OrLegacy("dest-add-forward-headers", "add-forward-headers"), false)
	d.timestampHeader = o.Boolean(o.OrLegacy("dest-add-timestamp-header", "add-timestamp-header"), false)
	if d.destination.isAMQP10() {
		d.unsupported = d.destination.parseOverrides(o)
		return
	}
	d.properties = parseProperties(o.Nested(o.OrLegacy("dest-publish-properties", "publish-properties")))
	d.deduplicate, d.dedupKey = o.OwnBoolean("deduplicate", true), o.Name("dedup-key")
	if d.dedupKey != "" && (!d.deduplicate || d.ackMode != pump.OnConfirm) {
		o.Fail("dedup-key", "needs the ack-mode on-confirm, and deduplicate must not be false")
	}
}

func parseProperties(o jsonkey.Object) (p basic.Properties) {
	for _, x := range []struct {
		key      string
		property basic.Property
		field    *string
	}{
		{"content_type", basic.HasContentType, &p.ContentType}, {"content_encoding", basic.HasContentEncoding, &p.ContentEncoding},
		{"correlation_id", basic.HasCorrelationID, &p.CorrelationID}, {"reply_to", basic.HasReplyTo, &p.ReplyTo},
		{"expiration", basic.HasExpiration, &p.Expiration}, {"message_id", basic.HasMessageID, &p.MessageID},
		{"type", basic.HasType, &p.Type}, {"user_id", basic.HasUserID, &p.UserID}, {"app_id", basic.HasAppID, &p.AppID},
	} {
		if s := o.Text(x.key); s != nil {
			p.Present, *x.field = p.Present|x.property, *s
		}
	}
	if p.Has(basic.HasExpiration) && format.TTL(format.Encode("", "", p, nil)) < 0 {
		o.Fail("expiration", "must be a string with a number of milliseconds")
	}
	if s := o.Text("cluster_id"); s != nil {
		p.SetClusterID(*s)
	}
	if n, ok := o.Integer("delivery_mode", 1, 2); ok {
		p.Present, p.DeliveryMode = p.Present|basic.HasDeliveryMode, uint8(n)
	}
	if n, ok := o.Integer("priority", 0, math.MaxUint8); ok {
		p.Present, p.Priority = p.Present|basic.HasPriority, uint8(n)
	}
	if n, ok := o.Integer("timestamp", 0, countMax); ok {
		p.Present, p.Timestamp = p.Present|basic.HasTimestamp, time.Unix(n, 0)
	}
	o.Finish()
	return p
}

// parseTable returns a nested object as a field table.
func parseTable(o jsonkey.Object, key string) mq.Table {
	members := o.Nested(key).Unread()
	var t mq.Table
	for _, name := range slices.Sorted(maps.Keys(members)) {
		t = append(t, api.TableField(name, members[name]))
	}

	if err := fieldtable.CheckLimits(t); err != nil {
		o.Fail(key, "%v", err)
	}
	return t
}
