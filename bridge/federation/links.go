package federation

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/mq/format"
)

// Links returns the federation links that the metadata defines.
func Links(v *meta.View) (links []bridge.Link) {
	parameters := upstreamsByVHost(v)
	seen := map[bridge.ID]bool{} // a set may repeat a member
	add := func(l bridge.Link) {
		if !seen[l.ID] {
			seen[l.ID], links = true, append(links, l)
		}
	}
	for _, vhost := range slices.Sorted(maps.Keys(parameters)) {
		selector := newSelector(v, parameters[vhost])
		for x := range v.EachExchange(vhost) {
			if x.Name != "" && !x.Internal {
				for _, u := range selector.forPolicy(x.Policy()) {
					add(newExchangeLink(x, u).describe())
				}
			}
		}
		for q := range v.EachQueue(vhost) {
			for _, u := range selector.forPolicy(q.Policy()) {
				if canFederate(q, &u) {
					add(newQueueLink(q, u).describe())
				}
			}
		}
	}
	return links
}

func upstreamsByVHost(v *meta.View) map[string][]*meta.Parameter {
	parameters := map[string][]*meta.Parameter{}
	for p := range v.Parameters(UpstreamComponent) {
		parameters[p.VHost] = append(parameters[p.VHost], p)
	}
	return parameters
}

// canFederate reports whether q may have a link to u. It excludes streams and the queues that downstream
// links have declared. Unless u names its own queue, it also excludes queues with generated names: the
// upstream either has no queue of that name, or has one that belongs to its own shovel.
func canFederate(q *meta.Queue, u *upstream) bool {
	generated := strings.HasPrefix(q.Name, "amq.") || strings.HasPrefix(q.Name, shovel.BufferPrefix)
	return !q.IsStream() && !format.HasFederationPurpose(q.Args) && (u.queue != "" || !generated)
}

// link holds the state that exchange links and queue links share.
type link struct {
	upstream
	id         bridge.ID
	objectType string // "exchange" or "queue"
	remoteName string // the name of that object at the upstream
}

func newLink(kind bridge.Kind, object, vhost, name, remote string, u upstream) link {
	l := link{upstream: u, id: bridge.ID{Kind: kind, VHost: vhost, Name: name, Upstream: u.name}, objectType: object, remoteName: cmp.Or(remote, name)}
	if l.remoteName != name { // a set can name one upstream several times
		l.id.Upstream = fmt.Sprintf("%s %q", u.name, l.remoteName)
	}
	return l
}

// describe returns the bridge.Link for l, without Run and Remove.
func (l *link) describe() bridge.Link {
	destination := bridge.Destination{VHost: l.id.VHost, Exchange: l.id.Name}
	if l.id.Kind == bridge.QueueFederation {
		destination = bridge.Destination{VHost: l.id.VHost, Queue: l.id.Name}
	}
	return bridge.Link{
		ID: l.id, Destination: destination, Definition: l.sourceJSON, User: l.user, ReconnectDelay: l.reconnectDelay(),
		Fields: map[string]string{
			"type": l.objectType, "upstream": l.name, "uri": l.uris[0].String(), l.objectType: l.id.Name, "upstream_" + l.objectType: l.remoteName,
		},
	}
}

// connect connects to the upstream and to the local vhost.
func (l *link) connect(ctx context.Context, h bridge.Host) (*pump.Ends, error) {
	if l.configErr != nil {
		return nil, l.configErr
	}
	ends, err := pump.Connect(ctx, h, pump.Endpoint{URIs: l.uris}, pump.Endpoint{URIs: []uri.URI{uri.Local(l.id.VHost)}})
	if err == nil {
		h.Report(func(p *bridge.Progress) { p.Fields = map[string]string{"uri": ends.SourceURI.String()} })
	}
	return ends, err
}

// pumpAndWatch forwards messages and runs watch concurrently. When either fails, it stops the other and returns
// the first error.
func (l *link) pumpAndWatch(ctx context.Context, h bridge.Host, ends *pump.Ends, cfg pump.Config, watch func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	watchDone := make(chan struct{})
	go func() {
		defer close(watchDone)
		stop(watch(ctx))
	}()
	cfg.ID = l.id
	stop(pump.Run(ctx, h, ends, cfg))
	<-watchDone
	return context.Cause(ctx)
}
