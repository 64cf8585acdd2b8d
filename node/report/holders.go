package report

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"warren/cluster/rpc"
	"warren/frontend"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	// holdersMax limits a node's response, and labelBytesMax the names in it that clients choose.
	holdersMax    = 300
	labelBytesMax = 100
)

var holdersCall = remote.JSON[api.HolderQuery, []api.Holder](peers.Holders)

// Holders returns the holders that a query selects. It omits the nodes that do not respond.
func (cs *Clients) Holders(ctx context.Context, q api.HolderQuery) []api.Holder {
	all := cs.localHolders(q)
	peers.CallAll(cs.Peers, func(peer string) ([]api.Holder, error) {
		return holdersCall.Send(ctx, rpc.To(cs.Peers, peer), q)
	}, func(_ string, remote []api.Holder, _ error) {
		all = append(all, remote...)
	})
	return all
}

func (cs *Clients) localHolders(q api.HolderQuery) (selected []api.Holder) {
	byQueue := map[mq.QueueID]api.Holder{}
	for queue, h := range cs.eachHolder {
		if slices.Contains(q.IDs, h.ID) {
			selected = append(selected, h)
		}
		if !h.Blocked && !slices.Contains(q.Queues, queue) {
			continue
		}
		if best, found := byQueue[queue]; !found || h.Outranks(&best) {
			byQueue[queue] = h
		}
	}
	for _, queue := range slices.Concat(q.Queues, slices.Sorted(maps.Keys(byQueue))) { // the limit spares the requested ones
		if h, found := byQueue[queue]; found {
			selected = append(selected, h)
			delete(byQueue, queue)
		}
	}
	return selected[:min(len(selected), holdersMax)]
}

// eachHolder joins the broker's holders on this node with their connections.
func (cs *Clients) eachHolder(yield func(mq.QueueID, api.Holder) bool) {
	connections, byName := cs.Frontend.Connections(), map[string]*frontend.ConnectionInfo{}
	for i := range connections {
		byName[connections[i].Name] = &connections[i]
	}
	consumers := cs.Frontend.Consumers()
	for _, h := range cs.Broker.Holders() {
		c := byName[h.Connection]
		if c == nil {
			continue // it has just closed
		}
		described := api.Holder{
			ID:         api.HolderID(h.Key),
			VHost:      h.Queue.VHost,
			Queue:      h.Queue.Name,
			Connection: c.Name,
			Client:     shortenLabel(cmp.Or(c.ClientName(), c.ClientID, c.ContainerID)),
			User:       c.User,
			Node:       cs.Name,
			Unacked:    h.Unacked,
			Blocked:    h.Unacked > 0 && blocksAcknowledgements(c),
		}
		i, isConsumer := findConsumer(consumers, h.Consumer)
		if isConsumer {
			described.Tag = shortenLabel(consumers[i].Tag)
		}
		if !yield(h.Queue.ID, described) {
			return
		}
	}
}

// blocksAcknowledgements reports whether a connection is blocked, and has a protocol in which acknowledgements
// cannot pass a waiting publish.
func blocksAcknowledgements(c *frontend.ConnectionInfo) bool {
	readsInOrder := strings.Contains(c.Protocol, "0-9-1") || strings.Contains(c.Protocol, "STOMP")
	return c.State == "blocked" && readsInOrder
}

func shortenLabel(s string) string { return strings.ToValidUTF8(s[:min(len(s), labelBytesMax)], "") }
