package admin

import (
	"cmp"
	"context"
	"slices"

	"warren/broker"
	"warren/broker/browse"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
	"warren/management/timeline"
	"warren/mq"
)

// Messages reads and publishes messages with a caller's permissions.
type Messages struct{ Broker *broker.Broker }

func newPermit(b *broker.Broker, caller api.Caller, vhost string) *permit.Permit {
	h := permit.Holder{User: caller.User, VHost: vhost, HasRole: role.HasManagementAccess}
	if caller.Command {
		h.Unrestricted, h.Local, h.HasRole = true, caller.Local(), func(u *mq.User) bool { return u.Has("administrator") }
	}
	return permit.New(b.Operator(), h)
}

// authorize runs the permission checks of a single request. A command from an administrator skips the checks,
// which need current metadata, so that the command also works while the cluster has no majority.
func (s Messages) authorize(ctx context.Context, caller api.Caller, vhost string, check func(*permit.Grant) error) error {
	if caller.Command && caller.User.Has("administrator") {
		return nil
	}
	g, err := newPermit(s.Broker, caller, vhost).Check(ctx)
	if err != nil {
		return err
	}
	return check(g)
}

// checkReadable returns an error if the caller may not read a queue, or if its leader does not respond.
func (s Messages) checkReadable(ctx context.Context, caller api.Caller, q *meta.Queue) error {
	if err := s.authorize(ctx, caller, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) }); err != nil {
		return err
	}
	return s.Broker.CheckResponds(ctx, q)
}

// Browse returns messages of a queue without affecting its consumers.
func (s Messages) Browse(ctx context.Context, caller api.Caller, q *meta.Queue, req api.Browse) (api.Browsed, error) {
	if err := s.checkReadable(ctx, caller, q); err != nil {
		return api.Browsed{}, err
	}
	result, err := s.Broker.Browse(ctx, q, browse.Query{
		From: mq.Seq(req.From), Newest: req.Newest, Skip: req.Skip, Count: uint64(req.Count), BodyBytes: uint64(req.BodyBytes), Search: req.Search,
		Header: req.Header, ByDue: req.ByDue, Acknowledged: req.Acknowledged,
	})
	out := api.Browsed{Items: make([]api.Message, len(result.Messages)), Scanned: result.Scanned, QueueID: api.QueueID(q)}
	if err != nil {
		return out, err
	}
	for i := range result.Messages {
		m := &result.Messages[i]
		out.Items[i] = api.Message{
			Position: uint64(m.Seq), Redelivered: m.Redelivered, State: m.State.String(), Deliveries: m.Deliveries, PayloadBytes: m.BodyBytes,
			DueMs: m.DueMs, AckedMs: m.AckedMs,
		}
		out.Items[i].Show(m.Content)
	}
	if result.Next != 0 {
		next := uint64(result.Next)
		out.Next = &next
	}
	return out, nil
}

// Sift implements timeline.Messages.
func (s Messages) Sift(ctx context.Context, caller api.Caller, queues []*meta.Queue, search string) (ruledOut []mq.QueueID) {
	byVHost := map[string][]*meta.Queue{}
	for _, q := range queues {
		byVHost[q.VHost] = append(byVHost[q.VHost], q)
	}

	// The result must say nothing about a queue that the caller may not read. Browse reports the refusals.
	isRefused := map[*meta.Queue]bool{}
	for vhost, ofVHost := range byVHost {
		err := s.authorize(ctx, caller, vhost, func(g *permit.Grant) error {
			for _, q := range ofVHost {
				isRefused[q] = q.Exclusive || ctx.Err() != nil || g.Take(ctx, q) != nil // Take would ask an exclusive queue's node
			}
			return nil
		})
		for _, q := range ofVHost {
			isRefused[q] = isRefused[q] || err != nil
		}
	}

	readable := slices.DeleteFunc(slices.Clone(queues), func(q *meta.Queue) bool { return isRefused[q] })
	return s.Broker.Sift(ctx, readable, search)
}

// RemoveMessage deletes one message, as a move does. It reports false if a consumer holds the message, or if the
// message has left the queue.
func (s Messages) RemoveMessage(ctx context.Context, caller api.Caller, q *meta.Queue, position uint64) (bool, error) {
	if err := s.authorize(ctx, caller, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) }); err != nil {
		return false, err
	}
	result, err := s.Broker.Relocate(ctx, q, true, false, browse.Destination{}, []mq.Seq{mq.Seq(position)})
	return result.Moved == 1, err
}

// MayRead returns an error if the user may not consume from the queue.
func (s Messages) MayRead(ctx context.Context, user mq.User, q *meta.Queue) error {
	return s.authorize(ctx, api.Caller{User: user}, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) })
}

// MayReadRecord implements timeline.Messages. It requires the permissions with which the caller could have received
// the message.
func (s Messages) MayReadRecord(ctx context.Context, caller api.Caller, vhost, objectType, name, routingKey string) error {
	return s.authorize(ctx, caller, vhost, func(g *permit.Grant) error {
		if objectType == "queue" {
			return g.ReadQueue(name)
		}

		// Those who may publish to an exchange may also know what it has refused, unless they have only some of its topics.
		x := g.View().Exchange(vhost, name)
		hasAllTopics := x == nil || !g.LimitsTopics(x)
		if objectType == timeline.RefusedPublish && hasAllTopics && g.Write(name) == nil {
			return nil
		}

		if name == "amq.default" {
			return g.ReadQueue(routingKey)
		}
		if x == nil || g.LimitsTopics(x) {
			return cmp.Or(g.TakeKept(name), g.ReadTopic(name, routingKey))
		}
		return g.TakeKept(name)
	})
}

// Session opens an in-process client with the permissions of a user.
func (s Messages) Session(ctx context.Context, user mq.User, vhost string) (api.Client, error) {
	session, err := s.Broker.Open(ctx, user, vhost, func(*mq.Error) {})
	if err != nil {
		return nil, err
	}

	// One tenant can keep its queues blocked for good, and a waiting request holds a slot that all users share.
	session.RefuseBlockedQueues()
	return session, nil
}
