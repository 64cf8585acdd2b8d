package topology

import (
	"net/http"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
)

func testShovel(o *operator) {
	uris := rabbithole.URISet{o.uri("guest", "guest")}
	for _, d := range []rabbithole.ShovelDefinition{
		{SourceQueue: "a", DestinationQueue: "b"},
		{SourceQueue: "c", DestinationQueue: "d", AckMode: "on-confirm", SourceDeleteAfter: "never", SourcePrefetchCount: 10, DestinationAddForwardHeaders: true},
	} {
		d.SourceURI, d.DestinationURI = uris, uris
		o.declareQueue(d.SourceQueue, "quorum")
		o.declareQueue(d.DestinationQueue, "quorum")
		o.apply(func() (*http.Response, error) { return o.api().DeclareShovel(o.vhost, "move", d) })
		o.publish("", d.SourceQueue)
		o.awaitMessage(d.DestinationQueue)
	}
	o.apply(func() (*http.Response, error) { return o.api().DeleteShovel(o.vhost, "move") })
	o.wantGone(o.api().GetShovel(o.vhost, "move"))
}

// A Federation without reconnectDelay sends a delay of 0.
func testFederation(o *operator) {
	o.declareQueue("local", "quorum")
	o.succeed(o.api().PutPolicy(o.vhost, "federate", rabbithole.Policy{Pattern: "^local$", ApplyTo: "queues", Definition: table{"federation-upstream": "origin"}}))
	deliveries, err := o.channel().Consume("local", "", true, false, false, false, nil)
	o.check(err)
	for _, d := range []rabbithole.FederationDefinition{
		{Queue: "first"},
		{Queue: "second", AckMode: "on-confirm", Expires: 60000, MessageTTL: 60000, MaxHops: 2, PrefetchCount: 10, ReconnectDelay: 2},
	} {
		d.Uri = rabbithole.URISet{o.uri("guest", "guest")}
		o.declareQueue(d.Queue, "quorum")
		o.apply(func() (*http.Response, error) { return o.api().PutFederationUpstream(o.vhost, "origin", d) })
		o.publish("", d.Queue)
		o.await("a message from "+d.Queue, func() bool {
			select {
			case _, ok := <-deliveries:
				return ok
			default:
				return false
			}
		})
	}
	o.apply(func() (*http.Response, error) { return o.api().DeleteFederationUpstream(o.vhost, "origin") })
	o.wantGone(o.api().GetFederationUpstream(o.vhost, "origin"))
}
