package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"warren/broker"
	"warren/broker/route/tail"
	"warren/broker/topology/permit"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

var readTap = remote.JSON[tail.Request, tapResponse](peers.Tail)

// tapTimeout is how long a poll waits for a node. A tap is the buffer in which a node collects messages for a
// live tail. It expires unless it is read within tail.Lease. tapTimeout is much shorter than that, so that
// waiting for one node does not make the taps on other nodes expire.
const tapTimeout = 2 * time.Second

// tapResponse is one node's response to a poll.
type tapResponse struct {
	tail.Batch
	Gap string `json:"gap,omitempty"` // why the node's messages are missing
}

// Tails serves the polls of live tails. It is stateless: all state is in the taps and the cursor, so any node
// can serve the next poll.
type Tails struct {
	ID     mq.NodeID
	Broker *broker.Broker
	Peers  peers.Network
}

// HandlePeers registers the handler for other nodes' requests.
func (s Tails) HandlePeers() {
	readTap.Handle(s.Peers, func(_ context.Context, _ string, r tail.Request) (tapResponse, error) {
		b, err := s.Broker.Tails.Read(r)
		if err != nil { // the polling node has checked the filter
			return tapResponse{Gap: api.GapLimit}, nil
		}
		return tapResponse{Batch: b}, nil
	})
}

// cursor is the reader's state. It grants no access: each poll checks the permissions and can reach only the
// caller's own taps.
type cursor struct {
	ID     uint64            `json:"i"`
	Queue  mq.QueueID        `json:"q,omitempty"`
	Tokens map[uint32]uint64 `json:"t"` // by node number
}

const cursorBytesMax = 4096

// cursorFor decodes the cursor of a poll, or returns a new cursor for the first poll.
func cursorFor(req *api.Tail) (c cursor, err error) {
	if req.Cursor == "" {
		c = cursor{ID: rand.Uint64()}
		if req.Queue != nil {
			c.Queue = req.Queue.ID
		}
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(req.Cursor)
	if err != nil || len(b) > cursorBytesMax || json.Unmarshal(b, &c) != nil || (c.Queue == 0) != (req.Queue == nil) {
		return c, mq.Errorf(mq.PreconditionFailed, "the cursor is not valid: use the cursor of the previous response, or none")
	}
	if q := req.Queue; q != nil && q.ID != c.Queue {
		return c, mq.Errorf(mq.NotFound, "queue '%s' in vhost '%s' was deleted and declared again: start a new tail", q.Name, q.VHost)
	}
	return c, nil
}

func (c *cursor) String() string {
	b, _ := json.Marshal(c) // encoding numbers cannot fail
	return base64.RawURLEncoding.EncodeToString(b)
}

// Tail returns the messages that a queue or an exchange has received since the previous poll.
func (s Tails) Tail(ctx context.Context, caller api.Caller, req api.Tail) (out api.Tailed, err error) {
	r := tail.Request{Filter: tail.Filter{Pattern: req.Pattern, Text: req.Search}, Close: req.Close}
	matcher, err := r.Compile()
	if err != nil {
		return out, err
	}
	var topicGrant *permit.Grant
	if r.Subject, topicGrant, err = s.authorize(ctx, caller, &req); err != nil {
		return out, err
	}
	cur, err := cursorFor(&req)
	if err != nil {
		return out, err
	}
	r.Owner = tail.Owner{User: caller.User.Name, ID: cur.ID}
	isVisible := func(mq.Content) (bool, error) { return true, nil }
	if topicGrant != nil {
		// A tap cannot check permissions, so the filter is applied here instead. If the tap applied it, the
		// tap's count of skipped messages would reveal the contents of messages that the user may not read.
		r.Filter = tail.Filter{}
		isVisible = func(c mq.Content) (bool, error) {
			return matcher.Match(c) && topicGrant.ReadTopic(req.Exchange.Name, string(c.RoutingKey())) == nil, ctx.Err()
		}
	}
	nodes := s.Broker.View().Nodes()
	responses, err := s.readAllTaps(ctx, nodes, r, &cur)
	if err != nil {
		return out, err
	}
	out = api.Tailed{Items: []api.TailMessage{}, Gaps: []api.TailGap{}}
	tokens := map[uint32]uint64{}
	for i, n := range nodes {
		tokens[n.Number] = cmp.Or(responses[i].Token, cur.Tokens[n.Number])
		if err := mergeResponse(&out, n.Name, &responses[i], req.Cursor == "", isVisible); err != nil {
			return api.Tailed{}, err
		}
	}
	slices.SortStableFunc(out.Items, func(a, b api.TailMessage) int {
		return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(a.TimeMs, b.TimeMs))
	})
	cur.Tokens = tokens
	out.Cursor = cur.String()
	return out, nil
}

// authorize checks that the caller may read the queue or exchange of a poll. topicGrant is non-nil if topic
// permissions may hide some of the messages.
func (s Tails) authorize(ctx context.Context, caller api.Caller, req *api.Tail) (subject tail.Subject, topicGrant *permit.Grant, err error) {
	messages := Messages{Broker: s.Broker}
	if q := req.Queue; q != nil {
		return tail.Subject{Queue: q.ID}, nil, messages.authorize(ctx, caller, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) })
	}
	x := req.Exchange
	if x.Name == "" { // it would expose every queue of the vhost, and direct replies
		return subject, nil, mq.Errorf(mq.PreconditionFailed, "the default exchange cannot be tailed: tail the destination queue instead")
	}
	err = messages.authorize(ctx, caller, x.VHost, func(g *permit.Grant) error {
		if g.LimitsTopics(x) {
			topicGrant = g
		}
		return g.TakeKept(x.Name)
	})
	return tail.Subject{VHost: x.VHost, Exchange: x.Name, Type: x.Type}, topicGrant, err
}

// readAllTaps reads the tap on each node. It reads the local tap first, so that a tail that exceeds this node's
// limits opens no tap on other nodes.
func (s Tails) readAllTaps(ctx context.Context, nodes []*meta.Node, r tail.Request, cur *cursor) ([]tapResponse, error) {
	responses := make([]tapResponse, len(nodes))
	self := slices.IndexFunc(nodes, func(n *meta.Node) bool { return n.ID == s.ID })
	if self < 0 {
		return nil, errors.New("this node is not a member of the cluster: use another node")
	}
	r.Token = cur.Tokens[nodes[self].Number]
	var err error
	if responses[self].Batch, err = s.Broker.Tails.Read(r); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, tapTimeout)
	defer cancel()
	connected := s.Peers.Peers()
	var calls sync.WaitGroup
	for i, n := range nodes {
		r := r
		switch r.Token = cur.Tokens[n.Number]; {
		case i == self:
		case !slices.Contains(connected, string(n.ID)):
			responses[i].Gap = api.GapUnreachable
		default:
			calls.Go(func() { responses[i] = s.readPeerTap(ctx, n.ID, r) })
		}
	}
	calls.Wait()
	return responses, nil
}

func (s Tails) readPeerTap(ctx context.Context, id mq.NodeID, r tail.Request) tapResponse {
	response, err := readTap.Send(ctx, rpc.To(s.Peers, string(id)), r)
	if err != nil {
		return tapResponse{Gap: api.GapUnreachable}
	}
	return response
}

func mergeResponse(out *api.Tailed, node string, r *tapResponse, isFirstPoll bool, isVisible func(mq.Content) (bool, error)) error {
	if r.Gap == "" && !r.Continues && !isFirstPoll {
		r.Gap = api.GapInterrupted
	}
	if r.Gap != "" {
		out.Gaps = append(out.Gaps, api.TailGap{Node: node, Reason: r.Gap})
	}
	out.Skipped += r.Skipped
	for i := range r.Messages {
		m := &r.Messages[i]
		if _, valid := mq.ParseContent(m.Content); !valid {
			return remote.ErrMalformed
		}
		if visible, err := isVisible(m.Content); err != nil {
			return err
		} else if !visible {
			continue
		}
		item := api.TailMessage{TimeMs: m.TimeMs, Node: node, PropertiesOmitted: m.NoProperties}
		item.Position, item.State, item.PayloadBytes = uint64(m.Seq), string(m.State), m.BodyBytes
		item.Show(m.Content)
		out.Items = append(out.Items, item)
	}
	return nil
}
