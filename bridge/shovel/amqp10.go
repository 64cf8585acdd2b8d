package shovel

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"warren/amqp/client"
	"warren/amqp/v10/address"
	"warren/bridge"
	"warren/bridge/jsonkey"
	"warren/bridge/pump"
)

func (e *end) isAMQP10() bool { return e.protocol == protocol10 }

// parseAMQP10 parses the keys that both AMQP 1.0 ends have.
func (e *end) parseAMQP10(o jsonkey.Object) {
	e.amqp10Address = o.Name(e.prefix + "address")
	if e.amqp10Address == "" {
		o.Fail(e.prefix+"address", "this key is required for amqp10")
	}
	e.capabilities = o.Names(e.prefix + "capabilities")
	for i, u := range e.uris {
		var err error
		e.uris[i], err = u.ForAMQP10()
		if err != nil {
			o.Fail(e.prefix+"uri", "%v", err)
		}
	}
}

// parseOverrides parses the keys that edit the messages for an AMQP 1.0 destination. It returns its error instead of
// recording it, because earlier versions stored these keys unchecked.
func (e *end) parseOverrides(o jsonkey.Object) error {
	return cmp.Or(
		parseEntries(o, "dest-properties", e.overrides.SetProperty),
		parseEntries(o, "dest-application-properties", e.overrides.SetApplicationProperty),
		parseEntries(o, "dest-message-annotations", e.overrides.SetAnnotation),
	)
}

// parseEntries calls set for each entry of a nested object.
func parseEntries(o jsonkey.Object, key string, set func(name string, value any) error) error {
	o = o.WithOwnError()
	for _, f := range parseTable(o, key) {
		if err := set(f.Key, f.Value); err != nil {
			o.Fail(key, "%.64q %v", f.Key, err)
		}
	}
	return o.Err()
}

// checkAMQP10Source refuses the settings that AMQP 1.0 cannot express.
func (d *definition) checkAMQP10Source() error {
	switch {
	case !d.source.isAMQP10():
		return nil
	case d.deleteAfter == deleteAfterQueueLength:
		return errors.New("src-delete-after: an amqp10 source does not report its length; use never or a number")
	case len(d.consumerArgs) > 0:
		return errors.New("src-consumer-args: an amqp10 source takes no arguments; remove the key, or use amqp091")
	case d.dedupKey != "":
		return errors.New("dedup-key: an amqp10 source does not confirm acknowledgements, which deduplication needs; remove the key")
	}
	return nil
}

// resolved returns the end with the queue or exchange that its AMQP 1.0 address, if any, would name in this cluster.
func (e end) resolved() *end {
	a, err := address.Parse(e.amqp10Address, true)
	switch {
	case err != nil:
	case a.IsQueue():
		e.queue = a.Key
	case a.KeyFromSubject:
		e.exchange = &a.Exchange
	default:
		e.exchange, e.key = &a.Exchange, &a.Key
	}
	return &e
}

// endpoint returns how the pump reaches an end. The container ID and the link's name are the same on every node,
// because together they identify a durable subscription. The two ends have different IDs, because some brokers allow
// one connection for each.
func (s *shovel) endpoint(h bridge.Host, e *end) pump.Endpoint {
	if !e.isAMQP10() {
		return pump.Endpoint{URIs: e.uris}
	}
	view, _ := h.View()
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cmp.Or(s.originalCluster, view.OriginID()), s.id.VHost, s.id.Name))
	id := fmt.Sprintf("warren_%x_%s", sum[:8], strings.TrimSuffix(e.prefix, "-"))
	terminus := client.Terminus{LinkName: id, Address: e.amqp10Address, Capabilities: e.capabilities}
	if e == &s.source {
		terminus.LinkName = cmp.Or(s.consumerName, id)
	}
	return pump.Endpoint{URIs: e.uris, Terminus: terminus, ContainerID: id, Overrides: e.overrides}
}
