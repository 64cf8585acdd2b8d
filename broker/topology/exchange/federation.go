package exchange

import (
	"iter"

	"warren/mq"
	"warren/mq/format"
)

// FederationUpstream is the type of the exchange that a federation link declares at its upstream.
const FederationUpstream = "x-federation-upstream"

// Downstream holds the arguments of a FederationUpstream exchange: the cluster and vhost that receive its
// messages, and the hop limit.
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

// federationMatcher is a fanout that drops messages that have already visited the downstream or exceed the
// hop limit.
type federationMatcher[D any] struct {
	destSet[D]
	downstream Downstream
}

func (f federationMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&f, changes)
}

func (f *federationMatcher[D]) Match(m Message[D], hit func(D)) {
	if f.downstream.Site.Admits(format.Hops(m.Headers()), f.downstream.MaxHops) {
		visitAll(&f.dests, hit)
	}
}
