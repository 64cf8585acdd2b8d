package streamactive

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/elapsed"
	"warren/mq"
)

// Client holds the single active consumers of this node. It is safe for concurrent use.
type Client struct {
	peers *peer.Peers
	// awaitResults waits for the results of all operations that this node has sent to a group.
	awaitResults func(context.Context, mq.GroupID) error
	ctx          context.Context
	stop         context.CancelFunc

	mu        sync.Mutex // also guards the reporters and their members
	reporters map[mq.GroupID]*reporter
}

// NewClient returns a Client without consumers.
func NewClient(peers *peer.Peers, awaitResults func(context.Context, mq.GroupID) error) *Client {
	cl := &Client{peers: peers, awaitResults: awaitResults, reporters: map[mq.GroupID]*reporter{}}
	cl.ctx, cl.stop = context.WithCancel(context.Background())
	return cl
}

// Close ends all reports.
func (cl *Client) Close() { cl.stop() }

// Join adds a consumer of a stream in g. It returns once the leader has assigned the consumer its rank, which
// is its position in the join order.
func (cl *Client) Join(ctx context.Context, g mq.GroupID, c Consumer) (mq.StreamMember, error) {
	m := &member{Consumer: c, client: cl, joinResult: make(chan error, 1), turns: make(chan context.Context, 1)}
	cl.mu.Lock()
	m.reporter = cl.reportNowLocked(g)
	m.reporter.members = append(m.reporter.members, m)
	cl.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, peer.ResponseTimeout)
	defer cancel()
	var err error
	select {
	case err = <-m.joinResult:
	case <-ctx.Done():
		err = cl.peers.ClientError(ctx, g, ctx.Err())
	}
	if err != nil {
		m.Leave()
		return nil, err
	}
	return m, nil
}

// Register adds the handler of a leader's request for a report.
func (cl *Client) Register(t *peer.Handlers) { t.Add(wakeCall, cl.serveWake) }

func (cl *Client) serveWake(req peer.Request, g mq.GroupID) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.reportNowLocked(g)
	req.Done()
}

// Group holds the consumers of one stream that have the same name, in the order in which they joined.
type Group struct {
	Stream    *meta.Queue
	Consumers []*Consumer // at least one
}

// listTimeout is how long Groups waits for the leaders.
const listTimeout = 1500 * time.Millisecond

// Groups returns the groups of a vhost in the whole cluster, ordered by stream and name, and the names of the
// streams whose leader is missing or does not respond.
func (cl *Client) Groups(ctx context.Context, v *meta.View, vhost string) (_ []Group, unavailable []string) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	queried, responded, groups := map[mq.GroupID]bool{}, map[mq.GroupID]bool{}, map[groupKey]Group{}
	var mu sync.Mutex // guards responded and groups
	var wg sync.WaitGroup
	for q := range v.EachQueue(vhost) {
		if !q.Group.Streams() || queried[q.Group] {
			continue
		}
		queried[q.Group] = true
		wg.Go(func() {
			consumers, ok := cl.listConsumers(ctx, q.Group)
			mu.Lock()
			defer mu.Unlock()
			responded[q.Group] = ok
			for _, c := range consumers {
				if stream := v.QueueByID(c.Stream); stream != nil && stream.VHost == vhost {
					groups[c.key()] = Group{stream, append(groups[c.key()].Consumers, c)}
				}
			}
		})
	}
	wg.Wait()
	for q := range v.EachQueue(vhost) {
		if q.Group.Streams() && !responded[q.Group] {
			unavailable = append(unavailable, q.Name)
		}
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b Group) int {
		return cmp.Or(cmp.Compare(a.Stream.Name, b.Stream.Name), cmp.Compare(a.Consumers[0].Name, b.Consumers[0].Name))
	}), unavailable
}

// listConsumers returns the consumers that the leader of a Raft group knows, or false if it does not respond.
func (cl *Client) listConsumers(ctx context.Context, g mq.GroupID) ([]*Consumer, bool) {
	if _, ok := cl.peers.ActiveLeader(g); !ok {
		return nil, false
	}
	consumers, err := listCall.Send(ctx, cl.peers.ToLeader(peer.In(g)), struct{}{})
	return consumers, err == nil
}

// reporter sends the reports for one stream group, one at a time. It exists while there are members
// or a report is due.
type reporter struct {
	client    *Client
	group     mq.GroupID
	reportDue chan struct{} // cap 1
	members   []*member
}

func (cl *Client) reportNowLocked(g mq.GroupID) *reporter {
	r := cl.reporters[g]
	if r == nil {
		r = &reporter{client: cl, group: g, reportDue: make(chan struct{}, 1)}
		cl.reporters[g] = r
		go r.run()
	}
	select {
	case r.reportDue <- struct{}{}:
	default:
	}
	return r
}

func (r *reporter) run() {
	for delay := reportInterval; ; {
		select {
		case <-r.reportDue:
		case <-time.After(delay):
		case <-r.client.ctx.Done():
			return
		}
		delay = reportInterval
		if !r.sendReport() {
			delay = peer.CallRetryMin
		}
		if r.removeIfIdle() {
			return
		}
	}
}

// removeIfIdle removes a reporter that has nothing to report. If its last report was lost, the leader drops the
// previous one when its lease expires.
func (r *reporter) removeIfIdle() bool {
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	if len(r.members) > 0 || len(r.reportDue) > 0 {
		return false
	}
	delete(r.client.reporters, r.group)
	return true
}

// sendReport sends one report and applies the response. The response to an abandoned report is never applied.
// Each report therefore includes every earlier grant that this node will ever use.
func (r *reporter) sendReport() (responded bool) {
	cl := r.client
	ctx, cancel := context.WithTimeout(cl.ctx, reportTimeout)
	defer cancel()
	var sentAt elapsed.Instant
	var members []*member
	verdicts, err := reportCall.SendFunc(ctx, cl.peers.ToLeader(peer.In(r.group)), func() (report []*Consumer) {
		cl.mu.Lock()
		defer cl.mu.Unlock()
		sentAt, members = elapsed.Now(), slices.Clone(r.members)
		for _, m := range members {
			m.expireTurnLocked()
			m.reportedPhase, report = m.phase, append(report, new(m.Consumer))
		}
		return report
	})
	if err != nil || len(verdicts) != len(members) {
		return false
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for i, m := range members {
		m.applyVerdictLocked(verdicts[i], sentAt.Add(leaseDuration))
	}
	return true
}
