package format

import (
	"slices"

	"warren/mq"
)

// ReceivedFrom is the header that lists the federation links that a message has passed, the latest first.
const ReceivedFrom = "x-received-from"

// Site is a vhost of a named cluster. Federation detects loops by recording the sites that a message has
// passed.
type Site struct{ Cluster, VHost string }

// Fields returns the site as it appears in an entry of ReceivedFrom, or of a binding's x-bound-from.
func (s Site) Fields() mq.Table {
	return mq.Table{{Key: "cluster-name", Value: s.Cluster}, {Key: "vhost", Value: s.VHost}}
}

// In reports whether one of the entries names the site.
func (s Site) In(entries []any) bool {
	return slices.ContainsFunc(entries, func(entry any) bool {
		t, _ := entry.(mq.Table)
		cluster, hasCluster := t.String("cluster-name")
		vhost, hasVHost := t.String("vhost")
		return hasCluster && hasVHost && s == Site{cluster, vhost}
	})
}

// Hops returns the entries of the ReceivedFrom header, or nil if the header is not an array.
func Hops(headers mq.Table) []any {
	v, _ := headers.Get(ReceivedFrom)
	hops, _ := v.([]any)
	return hops
}

// Admits reports whether an exchange link may forward a message to the site. hops is the result of Hops for
// the message. The message must have made fewer than maxHops hops and must not have passed the site.
func (s Site) Admits(hops []any, maxHops int64) bool {
	return len(hops) == 0 || int64(len(hops)) < maxHops && !s.In(hops)
}

// BoundFrom is the binding argument that lists the federation links through which the binding has propagated,
// the latest first.
const BoundFrom = "x-bound-from"

// FederationPurpose is the argument that marks the queues and exchanges of federation links.
var FederationPurpose = mq.Field{Key: "x-internal-purpose", Value: "federation"}

// HasFederationPurpose reports whether the arguments contain FederationPurpose.
func HasFederationPurpose(args mq.Table) bool {
	purpose, _ := args.String(FederationPurpose.Key)
	return purpose == FederationPurpose.Value
}

// RelaysOf returns the names of the two intermediate (relay) exchanges through which a federation link's
// queue may be bound.
func RelaysOf(queue string) []string { return []string{queue + " A", queue + " B"} }

// AwaitingBindings returns a copy of c with an empty BCC header. The upstream uses this marker for a message
// whose BCC keys it cannot disclose, because the link has no bindings on the upstream.
func AwaitingBindings(c mq.Content) mq.Content { return WithHeader(c, bccHeader, []any{}) }

// AwaitsBindings reports whether a message from a link's queue has the marker that AwaitingBindings sets.
func AwaitsBindings(headers mq.Table) bool {
	v, _ := headers.Get(bccHeader)
	keys, isArray := v.([]any)
	return isArray && len(keys) == 0
}
