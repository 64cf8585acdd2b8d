package federation

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"warren/bridge/jsonkey"
	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/mq/fieldtable"
	"warren/mq/queuearg"
)

// The components of the runtime parameters that configure federation.
const (
	UpstreamComponent = "federation-upstream"
	SetComponent      = "federation-upstream-set"
)

// unset is the value of an optional number that was not given.
const unset = -1

// upstream holds the settings of a parameter, possibly with the overrides of a set.
type upstream struct {
	name       string
	user       string // see bridge.Link.User
	sourceJSON string // the JSON that the settings were read from
	configErr  error  // if set, the upstream's links fail with this error instead of connecting

	uris            []uri.URI
	exchange, queue string // names at the upstream; if empty, the local name is used
	consumerTag     string
	queueType       string
	ackMode         string
	cleanupMode     string
	prefetch        int64
	delaySeconds    int64
	maxHops         int64 // 0 means 1
	expiresMs       int64 // 0 means never
	messageTTLMs    int64
	trustUserID     bool
	bindNoWait      bool
}

// readCommonKeys applies the keys that both an upstream and a member of a set can have. Any other key is an error.
func (u *upstream) readCommonKeys(o jsonkey.Object) {
	text := func(to *string, key string) {
		if s := o.Text(key); s != nil {
			*to = *s
		}
	}
	choice := func(to *string, key string, values ...string) {
		_, given := o.Unread()[key]
		if s := o.Choice(key, values...); given {
			*to = s
		}
	}
	integer := func(to *int64, key string, maxValue int64) {
		if n, ok := o.Integer(key, 0, maxValue); ok {
			*to = n
		}
	}
	text(&u.exchange, "exchange")
	text(&u.queue, "queue")
	text(&u.consumerTag, "consumer-tag")
	choice(&u.queueType, "queue-type", "classic", "quorum")
	choice(&u.ackMode, "ack-mode", "on-confirm", "on-publish", "no-ack")
	choice(&u.cleanupMode, "resource-cleanup-mode", "default", "never")
	integer(&u.prefetch, "prefetch-count", math.MaxUint16)
	integer(&u.delaySeconds, "reconnect-delay", math.MaxInt32)
	integer(&u.maxHops, "max-hops", math.MaxInt16)
	integer(&u.expiresMs, "expires", queuearg.DurationMsMax)
	integer(&u.messageTTLMs, "message-ttl", queuearg.DurationMsMax)
	u.trustUserID = o.Boolean("trust-user-id", u.trustUserID)
	u.bindNoWait = o.Boolean("bind-nowait", u.bindNoWait)
	o.Choice("channel-use-mode", "multiple", "single") // ignored: bindings and messages always use separate channels
	o.Text("ha-policy")                                // ignored: neither Warren nor RabbitMQ 4 has mirrored queues
	o.Finish()
}

// parseUpstream parses the value of an UpstreamComponent parameter in a vhost.
func parseUpstream(vhost, name, value string) (u upstream, err error) {
	o, isObject := jsonkey.Decode([]byte(value))
	if !isObject {
		return u, errors.New("the value must be a JSON object with the key uri")
	}
	u = upstream{
		name: name, sourceJSON: value, queueType: "classic", ackMode: "on-confirm",
		prefetch: 1000, delaySeconds: 5, messageTTLMs: unset,
	}
	addresses, given := o.Take("uri")
	u.readCommonKeys(o)
	if !given {
		o.Fail("uri", "the key is required")
	} else if u.uris, err = uri.ParseList(addresses); err != nil {
		o.Fail("uri", "%v", err)
	}
	for i := range u.uris {
		u.uris[i] = u.uris[i].WithDefaultVHost(vhost)
	}
	return u, o.Err()
}

type setMember struct {
	upstream string
	settings json.RawMessage
}

// parseSet parses the value of a SetComponent parameter.
func parseSet(value string) (members []setMember, _ error) {
	var items []json.RawMessage
	if json.Unmarshal([]byte(value), &items) != nil || items == nil {
		return nil, errors.New("the value must be a JSON list of objects with the key upstream")
	}
	for i, item := range items {
		u, err := upstream{}.withOverrides(item)
		if err != nil {
			return nil, fmt.Errorf("item %d: %w", i+1, err)
		}
		members = append(members, setMember{u.name, item})
	}
	return members, nil
}

// withOverrides returns a copy of u that has the settings of a member of a set applied.
func (u upstream) withOverrides(settings []byte) (upstream, error) {
	o, isObject := jsonkey.Decode(settings)
	if !isObject {
		return u, errors.New("must be a JSON object with the key upstream")
	}
	name := o.Text("upstream")
	u.readCommonKeys(o)
	if name == nil {
		o.Fail("upstream", "the key is required")
	} else {
		u.name = *name
	}
	u.sourceJSON += string(settings)
	return u, o.Err()
}

func (u *upstream) allowsCleanup() bool { return u.cleanupMode != "never" }

// reconnectDelay is at least a second, so that a link to a dead upstream does not spin.
func (u *upstream) reconnectDelay() time.Duration {
	return time.Duration(max(u.delaySeconds, 1)) * time.Second
}

// pumpConfig returns the settings of the pump that both kinds of links share.
func (u *upstream) pumpConfig() pump.Config {
	mode, _ := pump.ParseAckMode(u.ackMode)
	tag := u.consumerTag
	if tag == "" {
		tag = "federation-link-" + u.name
		tag = strings.ToValidUTF8(tag[:min(len(tag), fieldtable.ShortStringMax)], "")
	}
	return pump.Config{Tag: tag, Prefetch: uint16(u.prefetch), AckMode: mode}
}
