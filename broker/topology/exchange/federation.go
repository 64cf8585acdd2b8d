package exchange

import (
	"iter"

	"warren/mq"
	"warren/mq/format"
)

// FederationUpstream is the type of the exchange that a federation link declares at its upstream.
const FederationUpstream = "x-federation-upstream"

// Downstream holds the arguments of a FederationUpstream exchange.
type Downstream struct {
	Site    format.Site
	MaxHops int64
}

// DownstreamOf reads the arguments of a FederationUpstream exchange.
func DownstreamOf(args mq.Table) (d Downstream) {
	d.Site.Cluster, _ = args.String("x-downstream-name")
	d.Site.VHost, _ = args.String("x-downstream-vhost")
	d.MaxHops, _ = args.Int("x-max-hops")
	return d
}

// federated is a fanout that drops messages that have already visited the downstream or exceed the hop limit.
type federated[D any] struct {
	destSet[D]
	to Downstream
}

// Change implements Matcher.
func (f federated[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return edit(&f, changes)
}

// Match implements Matcher.
func (f *federated[D]) Match(m Message[D], hit func(D)) {
	if f.to.Site.Admits(format.Hops(m.Headers()), f.to.MaxHops) {
		visitAll(&f.dests, hit)
	}
}
