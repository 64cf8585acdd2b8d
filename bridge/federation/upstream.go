package federation

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/internal/typo"
	"warren/mq/fieldtable"
	"warren/mq/queuearg"
)

// The components of the parameters.
const (
	UpstreamComponent = "federation-upstream"
	SetComponent      = "federation-upstream-set"
)

// unset is the value of an optional number that was not given.
const unset = -1

// upstream holds the settings of a parameter, possibly with the overrides of a set.
type upstream struct {
	name    string
	user    string // see bridge.Link.User
	source  string // the JSON that the settings were read from
	refusal error  // why its links must not connect

	uris            []uri.URI
	exchange, queue string // at the upstream; empty for the local name
	consumerTag     string
	queueType       string
	ackMode         string
	cleanup         string
	prefetch        int64
	delaySeconds    int64
	maxHops         int64 // 0 means 1
	expiresMs       int64 // 0 means never
	messageTTLMs    int64
	trustUserID     bool
	bindNoWait      bool
}

// object is a decoded JSON object.
type object = map[string]any

// setting reads the value of one key.
type setting func(v any) error

// settings returns the keys that both an upstream and a member of a set can have.
func (u *upstream) settings() map[string]setting {
	return map[string]setting{
		"exchange":              text(&u.exchange),
		"queue":                 text(&u.queue),
		"consumer-tag":          text(&u.consumerTag),
		"queue-type":            oneOf(&u.queueType, "classic", "quorum"),
		"ack-mode":              oneOf(&u.ackMode, "on-confirm", "on-publish", "no-ack"),
		"resource-cleanup-mode": oneOf(&u.cleanup, "default", "never"),
		"prefetch-count":        integer(&u.prefetch, 0, math.MaxUint16),
		"reconnect-delay":       integer(&u.delaySeconds, 0, math.MaxInt32),
		"max-hops":              integer(&u.maxHops, 0, math.MaxInt16),
		"expires":               integer(&u.expiresMs, 0, queuearg.DurationMsMax),
		"message-ttl":           integer(&u.messageTTLMs, 0, queuearg.DurationMsMax),
		"trust-user-id":         boolean(&u.trustUserID),
		"bind-nowait":           boolean(&u.bindNoWait),
		"channel-use-mode":      oneOf(new(string), "multiple", "single"), // bindings never share the channel of messages
		"ha-policy":             text(new(string)),                        // neither Warren nor RabbitMQ 4 has mirrored queues
	}
}

// parseUpstream reads the value of an UpstreamComponent in a vhost.
func parseUpstream(vhost, name, value string) (u upstream, err error) {
	var fields object
	if json.Unmarshal([]byte(value), &fields) != nil {
		return u, errors.New("the value must be a JSON object with the key uri")
	}
	u = upstream{
		name: name, source: value, queueType: "classic", ackMode: "on-confirm",
		prefetch: 1000, delaySeconds: 5, messageTTLMs: unset,
	}
	settings := u.settings()
	settings["uri"] = func(v any) (err error) {
		u.uris, err = uri.ParseList(v)
		for i := range u.uris {
			u.uris[i] = u.uris[i].WithDefaultVHost(vhost)
		}
		return err
	}
	err = read(fields, settings, "uri")
	return u, err
}

// parseSet reads the members of a SetComponent. Each names its upstream in the key "upstream".
func parseSet(value string) (members []object, err error) {
	if json.Unmarshal([]byte(value), &members) != nil || members == nil {
		return nil, errors.New("the value must be a JSON list of objects with the key upstream")
	}
	for i, member := range members {
		if _, err := (upstream{}).overridden(member); err != nil {
			return nil, fmt.Errorf("item %d: %w", i+1, err)
		}
	}
	return members, nil
}

// overridden returns the upstream with the settings of a member of a set.
func (u upstream) overridden(member object) (upstream, error) {
	settings := u.settings()
	settings["upstream"] = text(&u.name)
	if err := read(member, settings, "upstream"); err != nil {
		return u, err
	}
	encoded, err := json.Marshal(member)
	u.source += string(encoded)
	return u, err
}

func (u *upstream) cleansUp() bool { return u.cleanup != "never" }

// reconnectDelay is at least a second, so that a link to a dead upstream does not spin.
func (u *upstream) reconnectDelay() time.Duration {
	return time.Duration(max(u.delaySeconds, 1)) * time.Second
}

// pumping returns the settings of the pump that both kinds of links share.
func (u *upstream) pumping() pump.Config {
	mode, _ := pump.ParseAckMode(u.ackMode)
	tag := u.consumerTag
	if tag == "" {
		tag = "federation-link-" + u.name
		tag = strings.ToValidUTF8(tag[:min(len(tag), fieldtable.ShortStringMax)], "")
	}
	return pump.Config{Tag: tag, Prefetch: uint16(u.prefetch), AckMode: mode}
}

// read applies all fields. Its errors name the key, and never show a value.
func read(fields object, settings map[string]setting, required string) error {
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		set := settings[key]
		if set == nil {
			return unknownKey(key, slices.Sorted(maps.Keys(settings)))
		}
		if err := set(fields[key]); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	if _, ok := fields[required]; !ok {
		return fmt.Errorf("%s: the key is required", required)
	}
	return nil
}

func unknownKey(key string, known []string) error {
	if meant := typo.Nearest(key, known); meant != "" {
		return fmt.Errorf("%q: unknown key; did you mean %s?", key, meant)
	}
	return fmt.Errorf("%q: unknown key; use %s", key, strings.Join(known, ", "))
}

func text(to *string) setting {
	return func(v any) error {
		s, ok := v.(string)
		if !ok || len(s) > fieldtable.ShortStringMax {
			return fmt.Errorf("the value must be a string of at most %d bytes", fieldtable.ShortStringMax)
		}
		*to = s
		return nil
	}
}

func oneOf(to *string, values ...string) setting {
	return func(v any) error {
		s, _ := v.(string)
		if !slices.Contains(values, s) {
			return fmt.Errorf("the value must be one of %s", strings.Join(values, ", "))
		}
		*to = s
		return nil
	}
}

func integer(to *int64, least, most int64) setting {
	return func(v any) error {
		n, ok := v.(float64)
		if !ok || n != math.Trunc(n) || n < float64(least) || n > float64(most) {
			return fmt.Errorf("the value must be an integer from %d to %d, without quotes", least, most)
		}
		*to = int64(n)
		return nil
	}
}

func boolean(to *bool) setting {
	return func(v any) error {
		b, ok := v.(bool)
		if !ok {
			return errors.New("the value must be true or false, without quotes")
		}
		*to = b
		return nil
	}
}
