package statistics

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"warren/cluster/rpc"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	// callTimeout is how long a request waits for other nodes.
	callTimeout = 2 * time.Second
	// refsMax is the maximum number of objects in one request. It exceeds the page size of the API.
	refsMax = 1000
)

var (
	trendsCall  = remote.JSON[trendsRequest, nodeSample](peers.Trends)
	rankingCall = remote.JSON[rankRequest, []byte](peers.Ranking)
)

// History merges the samples of the nodes that respond.
type History struct {
	Sampler *Sampler
	Peers   peers.Network
}

type trendsRequest struct {
	Refs   []api.ObjectRef `json:"things"`
	Ranges api.Ranges      `json:"ranges"`
	// Covered is always set, because release 994c2204 omits its coverage otherwise.
	Covered bool `json:"covered,omitempty"`
}

// nodeSample is one node's response to a trendsRequest.
type nodeSample struct {
	node     string
	Trends   []api.Trends `json:"trends"`
	Coverage *coverage    `json:"coverage"`
}

func (s *Sampler) localSample(r *trendsRequest) nodeSample {
	// Read the coverage first, so that it includes no tick that the trends lack.
	local := nodeSample{node: s.src.Node, Coverage: s.coverageFor(&r.Ranges)}
	local.Trends = s.Trends(r.Refs, &r.Ranges)
	local.Coverage.Now.dropEndedTerms(s.ledTerms())
	return local
}

// rankRequest requests one column of the queues that a node leads, for IDs above After. The response is a
// flag for more pages, followed by ID deltas and values as varints: a few bytes for each queue with a nonzero
// value.
type rankRequest struct {
	Column string `json:"column"`
	After  uint64 `json:"after,omitempty"`
}

// HandlePeers registers the handlers for other nodes' requests.
func (h History) HandlePeers() {
	trendsCall.Handle(h.Peers, func(_ context.Context, _ string, r trendsRequest) (nodeSample, error) {
		if len(r.Refs) > refsMax {
			return nodeSample{}, remote.ErrMalformed
		}
		return h.Sampler.localSample(&r), nil
	})
	rankingCall.Handle(h.Peers, func(_ context.Context, _ string, r rankRequest) ([]byte, error) {
		all, _ := h.Sampler.Rank(r.Column)
		return encodeRanking(all, r.After), nil
	})
}

// Trends returns one entry for each object, which is nil if no node knows the object. Values that lack a
// node's contribution are marked as gaps.
func (h History) Trends(ctx context.Context, refs []api.ObjectRef, r api.Ranges) []api.Trends {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	all := make([]api.Trends, 0, len(refs))
	for batch := range slices.Chunk(refs, refsMax) {
		request := trendsRequest{Refs: batch, Ranges: r, Covered: true}
		samples := []nodeSample{h.Sampler.localSample(&request)}
		peers.CallAll(h.Peers, func(peer string) (nodeSample, error) {
			return h.fetchTrends(ctx, peer, request)
		}, func(peer string, sample nodeSample, err error) {
			if err != nil || sample.Coverage == nil || len(sample.Trends) != len(batch) {
				h.Peers.Log.Debug("failed to fetch statistics from a peer", "peer", peer, "err", cmp.Or(err, remote.ErrMalformed))
				return
			}
			sample.node = peer
			samples = append(samples, sample)
		})
		c := newCoverageCheck(h.Sampler.src.Broker.View(), samples, &r)
		for i, ref := range batch {
			all = append(all, c.merge(i, ref))
		}
	}
	return all
}

// fetchTrends asks a peer, unless it is in api.Ranges.TimedOut.
func (h History) fetchTrends(ctx context.Context, peer string, request trendsRequest) (nodeSample, error) {
	timedOut := cmp.Or(request.Ranges.TimedOut, new(sync.Map))
	if _, skip := timedOut.Load(peer); skip {
		return nodeSample{}, context.DeadlineExceeded
	}
	sample, err := trendsCall.Send(ctx, rpc.To(h.Peers, peer), request)
	if err != nil && ctx.Err() != nil {
		timedOut.Store(peer, true)
	}
	return sample, err
}

// Rank returns a column's nonzero values by queue, or nil if the column is not one that queue leaders report.
func (h History) Rank(ctx context.Context, column string) map[mq.QueueID]float64 {
	values, ok := h.Sampler.Rank(column)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	peers.CallAll(h.Peers, func(peer string) ([]Ranked, error) {
		return peers.ReadPages(func(after uint64) ([]Ranked, uint64, error) {
			b, err := rankingCall.Send(ctx, rpc.To(h.Peers, peer), rankRequest{column, after})
			if err != nil {
				return nil, 0, err
			}
			return decodeRanking(b, after)
		})
	}, func(peer string, remote []Ranked, err error) {
		values = append(values, remote...)
		if err != nil {
			h.Peers.Log.Debug("failed to fetch the queue ranking from a peer", "peer", peer, "err", err)
		}
	})
	all := map[mq.QueueID]float64{}
	for _, q := range values {
		all[q.ID] += float64(q.Value) / 1000
	}
	return all
}

func encodeRanking(all []Ranked, after uint64) []byte {
	b := fields.AppendBool(nil, false)
	for _, q := range slices.DeleteFunc(all, func(q Ranked) bool { return uint64(q.ID) <= after }) {
		if len(b) > peers.PageBytesMax {
			b[0] = 1 // more pages follow
			break
		}
		b = fields.AppendInt(fields.AppendUint(b, uint64(q.ID)-after), q.Value)
		after = uint64(q.ID)
	}
	return b
}

func decodeRanking(b []byte, after uint64) (page []Ranked, next uint64, err error) {
	p := fields.Read(b)
	more := p.Bool()
	for p.More() && p.Err() == nil {
		after += p.Uint()
		page = append(page, Ranked{mq.QueueID(after), p.Int()})
	}
	if more {
		next = after
	}
	return page, next, p.Err()
}
