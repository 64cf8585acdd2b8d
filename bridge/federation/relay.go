package federation

import (
	"context"
	"fmt"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// At the upstream, messages pass from the federated exchange through a relay exchange into the link's queue.
// AMQP cannot list bindings, so each run of a link builds a new relay and then deletes the former one with
// its stale bindings. A relay's name is the queue's name followed by A or B.

// internalPurpose is the argument that marks a queue or exchange as internal to federation.
var internalPurpose = format.FederationPurpose

type relaySuffix string

const (
	suffixA relaySuffix = "A"
	suffixB relaySuffix = "B"
)

func (s relaySuffix) other() relaySuffix {
	if s == suffixA {
		return suffixB
	}
	return suffixA
}

func (s relaySuffix) relayName(queue string) string { return queue + " " + string(s) }

// queueName returns the name of the link's queue in a vhost of the upstream.
func (l *exchangeLink) queueName(cluster, vhost string) (string, error) {
	name := "federation: " + l.remoteName + " -> " + cluster
	switch {
	case vhost != l.id.VHost:
		name += ":" + l.id.VHost + ":" + l.id.Name
	case l.remoteName != l.id.Name:
		name += ":" + l.id.Name
	}
	if len(suffixA.relayName(name)) > fieldtable.ShortStringMax {
		return "", fmt.Errorf("the name of the upstream queue %q is too long: shorten the name of the exchange or of the cluster", name)
	}
	return name, nil
}

func (l *exchangeLink) queueArguments() mq.Table {
	args := mq.Table{internalPurpose, {Key: "x-queue-type", Value: l.queueType}}
	if l.expiresMs > 0 {
		args = append(args, mq.Field{Key: "x-expires", Value: l.expiresMs})
	}
	if l.messageTTLMs != unset {
		args = append(args, mq.Field{Key: "x-message-ttl", Value: l.messageTTLMs})
	}
	return args
}

func lockName(queue string) string { return queue + " L" }

// lockUpstreamQueue declares an exclusive queue that guards the deletion of a link's relays and queue.
// Without the lock, two connections could each delete the relay that the other one keeps. That can happen if
// two upstreams point to the same cluster, or if the link's former host is still running. The lock is
// released at the latest when its connection closes.
func lockUpstreamQueue(ctx context.Context, c *client.Conn, queue string) error {
	_, err := pump.Change(ctx, c, exclusiveQueue(lockName(queue)))
	if pump.HasCode(err, mq.ResourceLocked) {
		return fmt.Errorf("another connection is changing the bindings of the queue %q", queue)
	}
	return err
}

func exclusiveQueue(name string) mq.Op {
	return mq.QueueDeclare{Name: name, Exclusive: true, Args: mq.Table{internalPurpose, {Key: "x-queue-type", Value: "classic"}}}
}

func passiveExchange(name string) mq.Op { return mq.ExchangeDeclare{Name: name, Passive: true} }

// declareRelay declares a relay of the type x-federation-upstream, which filters messages by their hops. If
// the upstream does not support that type, it declares a fanout exchange.
func (l *exchangeLink) declareRelay(ctx context.Context, h bridge.Host, ends *pump.Ends, name string, to format.Site) error {
	fanoutRelay := mq.ExchangeDeclare{Name: name, Type: "fanout", Durable: true, AutoDelete: true, Internal: true, Args: mq.Table{internalPurpose}}
	filteringRelay := fanoutRelay
	filteringRelay.Type, filteringRelay.Args = "x-federation-upstream", mq.Table{
		{Key: "x-max-hops", Value: l.maxHops}, {Key: "x-downstream-name", Value: to.Cluster}, {Key: "x-downstream-vhost", Value: to.VHost}, internalPurpose,
	}
	// RabbitMQ 3 closes the connection if the type is unknown, so the attempt uses a separate connection.
	probeConn, _, err := h.Dial(ctx, []uri.URI{ends.SourceURI})
	if err != nil {
		return err
	}
	defer probeConn.Close()
	if _, err = pump.Change(ctx, probeConn, filteringRelay); pump.HasCode(err, mq.PreconditionFailed) || pump.HasCode(err, mq.CommandInvalid) {
		_, err = pump.Change(ctx, ends.Source, fanoutRelay)
	}
	return err
}
