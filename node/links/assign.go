package links

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
	"warren/node/peers"
)

// offerCall requests the incarnation of a node that can run links. The response is 0 if it cannot.
var offerCall = remote.JSON[struct{}, mq.IncarnationID](peers.LinkOffer)

// offeredIncarnation returns this node's incarnation if the node can run links, and otherwise 0. The metadata leader
// assigns links only to nodes that make such an offer.
func (m *Manager) offeredIncarnation() mq.IncarnationID {
	if !m.cfg.Serving() || m.cfg.Metadata.View().InMaintenance(m.cfg.ID) {
		return 0
	}
	return m.cfg.Incarnation()
}

// assigner assigns free links, which are links without an owner, to nodes while this node leads the metadata.
// It never takes a link from its owner. A link becomes free when the owner has stopped it, or when the
// owner's incarnation has ended. In the second case the owner is dead or its lease has expired, so the link
// is not running.
type assigner struct {
	*Manager
	lastFullyAssigned *linkSet // the last set that had no free link
}

func (a *assigner) assignFreeLinks(ctx context.Context, set *linkSet) error {
	if !set.view.HasLinks() || set.suspended || !a.cfg.Metadata.Leads() {
		return nil
	}
	if err := a.cfg.EndDead(ctx); err != nil { // the node's reconcile loop does this too, but only once a second
		return err
	}
	if set == a.lastFullyAssigned || len(set.freeLinks()) == 0 {
		a.lastFullyAssigned = set
		return nil
	}
	offers := a.collectOffers(ctx)
	return a.cfg.Metadata.Decide(ctx, func(c meta.Current) ([]meta.Op, error) { return a.assignmentOps(c, offers), nil })
}

// freeLinks returns the links that need an owner, and the deleted links whose record has no owner.
func (s *linkSet) freeLinks() (ids []meta.LinkID) {
	for id := range s.links {
		if s.view.Link(id) == nil {
			ids = append(ids, id)
		}
	}
	for record := range s.view.Links() {
		if _, owned := ownerNode(s.view, record); !owned {
			ids = append(ids, record.ID)
		}
	}
	slices.SortFunc(ids, compareIDs)
	return ids
}

// collectOffers returns the incarnations of the responding nodes that can run links.
func (a *assigner) collectOffers(ctx context.Context) map[mq.NodeID]mq.IncarnationID {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	offers := map[mq.NodeID]mq.IncarnationID{a.cfg.ID: a.offeredIncarnation()}
	peers.CallAll(a.cfg.Peers,
		func(peer string) (mq.IncarnationID, error) {
			return offerCall.Send(ctx, rpc.To(a.cfg.Peers, peer), struct{}{})
		},
		func(peer string, offer mq.IncarnationID, _ error) { offers[mq.NodeID(peer)] = offer })
	return offers
}

// assignmentOps returns the operations that assign the free links to the nodes that have made an offer.
func (a *assigner) assignmentOps(c meta.Current, offers map[mq.NodeID]mq.IncarnationID) (ops []meta.Op) {
	set := a.linkSets.forView(c.View())
	load := linksPerNode(set.view, offers)
	for _, id := range set.freeLinks() {
		var epoch uint64
		if record := set.view.Link(id); record != nil {
			epoch = record.Epoch
		}
		var node mq.NodeID
		switch link, deletedLink := set.links[id], set.deletedLink(id); {
		case link != nil:
			node = chooseNode(load, a.queueLeader(set.view, id.VHost, link.Queue))
		case deletedLink != nil && deletedLink.Remove != nil:
			node = a.cfg.ID // this node has the definition that the cleanup needs
		case deletedLink == nil:
			a.linkLogger(id).Warn("a link was deleted while its node was down; queues that it has declared at its peer may remain")
			fallthrough
		default:
			ops = append(ops, meta.LinkDrop{ID: id, Epoch: epoch})
		}
		if _, offered := load[node]; offered {
			load[node]++
			ops = append(ops, meta.LinkAssign{ID: id, Epoch: epoch, Owner: offers[node]})
		}
		if len(ops) == opsMax {
			break
		}
	}
	return ops
}

// linksPerNode returns the number of links of each node whose offer is valid.
func linksPerNode(v *meta.View, offers map[mq.NodeID]mq.IncarnationID) map[mq.NodeID]int {
	owned := map[mq.IncarnationID]int{}
	for record := range v.Links() {
		owned[record.Owner]++
	}
	load := map[mq.NodeID]int{}
	for node, offer := range offers {
		if current, ok := v.Incarnation(node); ok && current == offer && !v.InMaintenance(node) {
			load[node] = owned[offer]
		}
	}
	return load
}

// chooseNode returns preferred if it is in load or load is empty, and otherwise the least loaded node.
func chooseNode(load map[mq.NodeID]int, preferred mq.NodeID) mq.NodeID {
	if _, ok := load[preferred]; ok || len(load) == 0 {
		return preferred
	}
	return slices.MinFunc(slices.Collect(maps.Keys(load)), func(a, b mq.NodeID) int {
		return cmp.Or(load[a]-load[b], cmp.Compare(a, b))
	})
}

// queueLeader returns the node that leads a queue, or "".
func (a *assigner) queueLeader(v *meta.View, vhost, queue string) (node mq.NodeID) {
	switch q := v.Queue(vhost, queue); {
	case q == nil:
	case q.Owner != 0:
		node, _ = v.IncarnationNode(q.Owner)
	default:
		node, _, _ = a.cfg.Leader(q.Group)
	}
	return node
}

func compareIDs(a, b meta.LinkID) int {
	return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Upstream, b.Upstream))
}
