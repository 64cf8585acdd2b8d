package queueclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/remote"
	"warren/mq"
)

// A message waits in the group of its source, which may be deleted or relocated since. So all groups are asked.

// waitingTimeout is how long a group may take to list its waiting messages, or to drop some.
const waitingTimeout = 5 * time.Second

var (
	errListTruncated = errors.New("has more entries than it can list")
	errUnavailable   = errors.New("is unavailable or has timed out")
	errStillSending  = errors.New("has messages that a backup holds, or whose destination does not respond")
)

// Waiting describes the messages of one source that wait for the same queues.
type Waiting struct {
	*address.Address              // of one of them
	Destinations     []mq.QueueID // empty if they are unroutable
	Messages         uint64
	ForMs            int64
}

// ListWaiting lists the messages of a vhost that wait for their destinations. problems has a phrase for each group
// whose part is incomplete.
func (c *Client) ListWaiting(ctx context.Context, vhost string) (all []Waiting, problems []string, _ error) {
	var mu sync.Mutex
	problems = c.askAllGroups(func(g mq.GroupID) error {
		list, err := c.callGroup(ctx, peer.CallListWaiting, g, vhost)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		for _, w := range list.Entries {
			to, destinations, err := address.Parse(w.Address)
			if err != nil {
				return err
			}
			all = append(all, Waiting{to, destinations, w.Messages, w.ForMs})
		}
		if list.IsTruncated {
			return errListTruncated
		}
		return nil
	})
	return all, problems, nil
}

// DropWaiting drops the messages that wait only for the given queues, and returns how many removals are known to be
// committed. It calls authorize at the start, and before each further slice of a group. For problems, see ListWaiting.
func (c *Client) DropWaiting(ctx context.Context, queues []*meta.Queue, authorize func() error) (dropped uint64, problems []string, err error) {
	if err := authorize(); err != nil {
		return 0, nil, err
	}
	request := peer.DropWaiting{Trashing: c.describeTrashing(ctx, nil, queue.BySelection)}
	for _, q := range queues {
		request.Queues = append(request.Queues, q.ID)
	}

	var mu sync.Mutex
	afterSlice := func(n uint64, more bool) (proceed bool) {
		mu.Lock()
		defer mu.Unlock()
		dropped += n
		if more && err == nil {
			err = authorize()
		}
		return more && err == nil
	}
	problems = c.askAllGroups(func(g mq.GroupID) error { return c.dropInGroup(ctx, g, request, afterSlice) })
	return dropped, problems, err
}

func (c *Client) dropInGroup(ctx context.Context, g mq.GroupID, request peer.DropWaiting, afterSlice func(dropped uint64, more bool) (proceed bool)) error {
	for progressAt := time.Now(); time.Since(progressAt) < waitingTimeout; {
		dropped, err := c.callGroup(ctx, peer.CallDropWaiting, g, request)
		if err != nil || !afterSlice(dropped.Messages, dropped.HasMore) {
			return err
		}

		request.DropEnd = dropped.DropEnd
		if dropped.Messages > 0 {
			progressAt = time.Now()
		} else {
			<-time.After(peer.CallRetryMin)
		}
	}
	return errStillSending
}

// callGroup sends a request that names no queue.
func (c *Client) callGroup[Q, R any](ctx context.Context, call remote.Call[Q, R], g mq.GroupID, request Q) (response R, err error) {
	if ctx.Err() != nil {
		return response, errUnavailable
	}

	ctx, cancel := context.WithTimeout(ctx, waitingTimeout)
	defer cancel()
	response, err = call.Send(ctx, c.peers.ToShard(g), request)
	if err != nil && ctx.Err() != nil {
		err = errUnavailable
	}
	return response, err
}

// askAllGroups calls ask concurrently for all groups that can hold queues, and describes the failures.
func (c *Client) askAllGroups(ask func(mq.GroupID) error) (problems []string) {
	v, names := c.meta.View(), map[mq.GroupID]string{}
	for _, g := range v.Groups() {
		if g.ID != mq.MetadataGroup && !g.ID.Streams() {
			names[g.ID] = fmt.Sprint("group ", uint64(g.ID))
		}
	}
	for _, n := range v.Nodes() {
		incarnation, ok := v.Incarnation(n.ID)
		if ok {
			names[mq.LocalGroup(incarnation)] = "the in-memory group of node " + cmp.Or(n.Name, string(n.ID))
		}
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for g, name := range names {
		calls.Go(func() {
			err := ask(g)
			if err != nil && !errors.Is(err, peer.ErrGroupGone) {
				mu.Lock()
				defer mu.Unlock()
				problems = append(problems, name+" "+err.Error())
			}
		})
	}
	calls.Wait()
	slices.Sort(problems)
	return problems
}
