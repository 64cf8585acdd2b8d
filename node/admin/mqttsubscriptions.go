package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"warren/management/api"
	"warren/node/peers"
)

// subscriptionsTimeout limits how long a slow node delays a list of sessions.
const subscriptionsTimeout = 2 * time.Second

// listedFilterBytesMax limits what is listed of one client, which may have megabytes of filters.
const listedFilterBytesMax = 2 << 10

const listSubscriptions = peers.List[subscription](peers.Subscriptions)

// subscription has the topic filters of a connected client.
type subscription struct {
	Node     string   `json:"node"`
	ClientID string   `json:"client_id"`
	Filters  []string `json:"filters"`
	Omitted  int      `json:"omitted"`
}

// HandlePeers serves the requests of other nodes.
func (s MQTT) HandlePeers() { listSubscriptions.Handle(s.Peers, s.localSubscriptions) }

// localSubscriptions has a stable order, because the list is paged by position.
func (s MQTT) localSubscriptions(_ context.Context, f peers.Filter) (all []subscription) {
	byClient := s.Frontend.Subscriptions(f.VHost, func(id string) bool { return f.FirstClientID <= id && id <= f.LastClientID })
	for _, id := range slices.Sorted(maps.Keys(byClient)) {
		listed := firstFilters(byClient[id])
		all = append(all, subscription{s.Name, id, listed, len(byClient[id]) - len(listed)})
	}
	return all
}

// firstFilters sorts filters, and returns those that fit into listedFilterBytesMax.
func firstFilters(filters []string) []string {
	slices.Sort(filters)
	bytes := 0
	for i, filter := range filters {
		bytes += len(filter) + len(`"",`)
		if bytes > listedFilterBytesMax {
			return filters[:i]
		}
	}
	return filters
}

// addTransientSubscriptions completes a page of sessions, which is sorted by client ID. Only its connection knows the
// subscriptions of a session without a queue. They stay empty if its node fails to answer.
func (s MQTT) addTransientSubscriptions(ctx context.Context, vhost string, page []api.MQTTSession) {
	wanted, f := map[string]*api.MQTTSession{}, peers.Filter{VHost: vhost}
	for i := range page {
		session := &page[i]
		if session.Connected && session.Queue == "" {
			wanted[session.ClientID] = session
			f.FirstClientID = cmp.Or(f.FirstClientID, session.ClientID)
			f.LastClientID = session.ClientID
		}
	}
	if len(wanted) == 0 {
		return
	}
	add := func(subscriptions []subscription) {
		for _, x := range subscriptions {
			// After a takeover, another node may still have the old connection.
			if session := wanted[x.ClientID]; session != nil && session.Node == x.Node {
				session.Subscriptions = append(session.Subscriptions, x.Filters...)
				session.SubscriptionsOmitted = x.Omitted
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, subscriptionsTimeout)
	defer cancel()
	add(s.localSubscriptions(ctx, f))
	peers.CallAll(s.Peers,
		func(peer string) ([]subscription, error) { return listSubscriptions.Fetch(ctx, s.Peers, peer, f) },
		func(_ string, subscriptions []subscription, _ error) { add(subscriptions) })
}
