package consistency

import (
	"slices"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// digestsCall returns the digests of a node's replicas. It omits the groups of which the node has none, or one with
// another version of the digests.
var digestsCall = remote.New(peer.KindDigests, queriesLayout, fields.Many((*groupState).layout))

type digestQuery struct {
	group          mq.GroupID
	version, since uint64
}

func queriesLayout(queries *[]digestQuery, c *fields.Codec) {
	c.List(queries, func(q *digestQuery, c *fields.Codec) {
		c.Uint(&q.group)
		c.Uint(&q.version, &q.since)
	})
}

type remoteState struct {
	leaderTerm uint64 // 0 if it is not the leader
	digests    []Digest
}

type groupState struct {
	group mq.GroupID
	remoteState
}

func (st *groupState) layout(c *fields.Codec) {
	c.Uint(&st.group)
	c.Uint(&st.leaderTerm)
	c.List(&st.digests, func(d *Digest, c *fields.Codec) { c.Uint(&d.Index, &d.Sum) })
}

// Register adds the handler of the other nodes' comparisons.
func (c *Checker) Register(t *peer.Handlers) { t.Add(digestsCall, c.serve) }

func (c *Checker) serve(req peer.Request, queries []digestQuery) {
	var states []groupState
	for _, q := range queries {
		r := c.replica(q.group)
		if r == nil || q.version != digestVersion(q.group) {
			continue
		}

		st := r.Consistency()
		newer := slices.DeleteFunc(st.Digests, func(d Digest) bool { return d.Index <= q.since })
		states = append(states, groupState{q.group, remoteState{leaderTerm: st.LeaderTerm, digests: newer}})
	}
	req.OK(digestsCall, states)
}
