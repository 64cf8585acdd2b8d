package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warren/bridge/migration/policy"
	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
)

// localShovelPrefix begins the name of the durable queue through which a RabbitMQ shovel with the
// src-protocol "local" reads an exchange. Such a queue gets no migration link. A link would either give the
// shovel copies of messages that the same shovel on Warren forwards, or take its messages away.
const localShovelPrefix = "local.shovel.src.exchange."

// sourceQueue returns the src-queue of a shovel.
func (d definition) sourceQueue() objectKey {
	value := d.child("value")
	uris, err := uri.ParseList(value["src-uri"])
	if d.text("component") != shovel.Component || err != nil {
		return objectKey{}
	}
	return objectKey{uris[0].VHost(), value.text("src-queue")}
}

// sourceExchange returns the src-exchange of a shovel.
func (d definition) sourceExchange() objectKey {
	if vhost := d.sourceQueue().vhost; vhost != "" {
		return objectKey{vhost, d.child("value").text("src-exchange")}
	}
	return objectKey{}
}

func (d definition) sourceKey() string { return d.child("value").text("src-exchange-key") }

// localDestination returns the identity of the queue or exchange that the shovel d publishes to, or "" if
// that is on another broker. Without dest-exchange, each message goes to the exchange that it was first
// published to. The result is then the identity of an exchange with an empty name, which stands for all
// exchanges.
func (d definition) localDestination() string {
	value := d.child("value")
	uris, err := uri.ParseList(value["dest-uri"])
	if err != nil || !uris[0].IsLocal() {
		return ""
	}
	if queue := value.text("dest-queue"); queue != "" {
		return identity("queues", uris[0].VHost(), queue)
	}
	if value["dest-exchange"] == nil {
		return identity("exchanges", uris[0].VHost(), "")
	}
	return routeTo(uris[0].VHost(), value.text("dest-exchange"), value.text("dest-exchange-key"))
}

// needsOriginalExchange reports whether d is a shovel that reads a queue of its own broker, and republishes
// each message to the message's original exchange. Moving a message to RabbitMQ replaces its exchange with
// the link's, so no message may move to such a shovel's queue.
func (d definition) needsOriginalExchange() bool {
	value := d.child("value")
	return d.sourceQueue().name != "" && d.hasLocalSource() && value["dest-address"] == nil && value.text("dest-queue") == "" && value["dest-exchange"] == nil
}

// shovelsNeedingOriginalExchange maps each queue that is read by a shovel for which needsOriginalExchange is
// true to the name of one such shovel.
func (inv inventory) shovelsNeedingOriginalExchange() map[objectKey]string {
	names := map[objectKey]string{}
	for _, d := range onlyLinks(inv.defs) {
		if d.needsOriginalExchange() {
			names[d.sourceQueue()] = max(names[d.sourceQueue()], d.text("name"))
		}
	}
	return names
}

// shovelRoute returns the settings that decide which messages the shovel d reads, and where it publishes them.
func (d definition) shovelRoute() [4]any {
	value := d.child("value")
	return [4]any{d.sourceExchange(), d.sourceKey(), d.localDestination(), fmt.Sprint(value["dest-exchange-key"])}
}

// bufferPrefix returns the name prefix of the queue through which the shovel d reads its src-exchange.
func (inv inventory) bufferPrefix(d definition) string {
	switch {
	case inv.broker == policy.Warren && d.hasLocalSource():
		return shovel.BufferName("", d.text("vhost"), d.text("name"))
	case inv.broker == policy.Warren: // the rest of the name depends on the cluster's ID
		return fmt.Sprintf("%s%.50s ", shovel.BufferPrefix, d.text("name"))
	case d.child("value").text("src-protocol") == "local":
		return localShovelPrefix + d.text("name")
	}
	return "amq.gen-"
}

// bufferTargets returns the queues through which the shovel d reads an exchange of its own broker, in this
// cluster and in RabbitMQ. Their names differ, so they can get different policies.
func (inv inventory) bufferTargets(d definition) (local, remote policy.Target, ok bool) {
	source := d.sourceExchange()
	if source.name == "" || !d.hasLocalSource() || d.isSelfDeleting() || inv.broker == policy.Warren {
		return local, remote, false
	}
	args := d.child("value").child("src-queue-args")
	queueType := args.text("x-queue-type")
	for _, vhost := range inv.defs {
		if queueType == "" && vhost.section.name == "vhosts" && vhost.text("name") == source.vhost {
			queueType = cmp.Or(vhost.text("default_queue_type"), vhost.child("metadata").text("default_queue_type"))
		}
	}
	local = policy.Target{VHost: source.vhost, Name: shovel.BufferName("", d.text("vhost"), d.text("name")), Kind: kindOf(queueType), Args: args.table()}
	remote = policy.Target{VHost: source.vhost, Name: inv.bufferPrefix(d), Kind: meta.ApplyToClassic, Args: local.Args}
	return local, remote, true
}

// isBound reports whether this broker has a binding through which the shovel d reads its src-exchange.
// RabbitMQ's AMQP shovels use server-named queues, and a binding with an empty key gets the queue's name as
// its key.
func (inv inventory) isBound(d definition) bool {
	source, queue := d.sourceExchange(), inv.bufferPrefix(d)
	return slices.ContainsFunc(inv.defs, func(b definition) bool {
		to, key := b.text("destination"), b.text("routing_key")
		return objectKey{b.text("vhost"), b.text("source")} == source && strings.HasPrefix(to, queue) && (key == d.sourceKey() || key == to)
	})
}

// hasLocalSource reports whether the shovel d reads from the broker that runs it.
func (d definition) hasLocalSource() bool {
	uris, _ := uri.ParseList(d.child("value")["src-uri"])
	return !slices.ContainsFunc(uris, func(u uri.URI) bool { return !u.IsLocal() })
}

// isLocalUpstream reports whether d is a federation upstream that points to its own broker.
func (d definition) isLocalUpstream() bool {
	uris, err := uri.ParseList(d.child("value")["uri"])
	return err == nil && slices.ContainsFunc(uris, uri.URI.IsLocal)
}

// lacksSource reports whether d is a shovel whose src-queue is not in v.
func (d definition) lacksSource(v *meta.View) bool {
	source := d.sourceQueue()
	return source.name != "" && v.Queue(source.vhost, source.name) == nil
}

// lacksDestination reports whether d is a shovel whose dest-queue is among all, but not in v.
func (d definition) lacksDestination(all []definition, v *meta.View) bool {
	value := d.child("value")
	uris, err := uri.ParseList(value["dest-uri"])
	return err == nil && slices.ContainsFunc(all, func(q definition) bool {
		return q.section.name == "queues" && q.objectKey() == objectKey{uris[0].VHost(), value.text("dest-queue")} && !q.existsIn(v)
	})
}

func (k objectKey) isStream(v *meta.View) bool {
	q := v.Queue(k.vhost, k.name)
	return q != nil && q.IsStream()
}

// readsExchangeOrStream reports whether d is a shovel that reads an exchange, or a stream of either broker.
// No queue keeps those messages for the shovel while it is paused.
func (d definition) readsExchangeOrStream(all []definition, v *meta.View) bool {
	source := d.sourceQueue()
	if source == (objectKey{}) {
		return false
	}
	return d.child("value").text("src-exchange") != "" || source.isStream(v) || slices.ContainsFunc(all, func(q definition) bool {
		return q.section.name == "queues" && q.objectKey() == source && q.isStream()
	})
}

// runsOnBothBrokers reports whether d is a shovel that reads an exchange or a stream of its own broker. No migration
// link carries those messages, so the shovel runs on both brokers, and each forwards the messages that are
// published to it.
func (d definition) runsOnBothBrokers(all []definition, v *meta.View) bool {
	return d.hasLocalSource() && d.readsExchangeOrStream(all, v)
}

// isShovelBuffer reports whether d is the queue through which a shovel reads its src-exchange, or that
// queue's binding. Such a queue gets no migration link, which would take the backlog away from the shovel.
func (d definition) isShovelBuffer() bool {
	return d.section.name == "queues" && strings.HasPrefix(d.text("name"), shovel.BufferPrefix) ||
		d.text("destination_type") == "queue" && strings.HasPrefix(d.text("destination"), shovel.BufferPrefix)
}
