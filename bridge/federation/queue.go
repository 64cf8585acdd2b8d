package federation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/mq"
)

// DemandHost is a bridge.Host that can run queue links.
type DemandHost interface {
	// AwaitDemand waits until the demand of a local queue differs from known, and returns it. A queue has
	// demand while it is empty and a consumer of priority 0 or more is ready. The call does not count as a
	// use of the queue.
	AwaitDemand(ctx context.Context, q *meta.Queue, known bool) (bool, error)
}

// linkPriority is the priority of the link's consumer. It makes the upstream prefer its own consumers. It
// also keeps the link from counting as demand at the upstream, so queues that are federated with each other
// pass messages only towards a real consumer.
const linkPriority int64 = -1

// queueLink moves messages from an upstream queue to a local queue that has demand.
type queueLink struct {
	link
	localQueue *meta.Queue
}

func newQueueLink(q *meta.Queue, u upstream) *queueLink {
	return &queueLink{newLink(bridge.QueueFederation, "queue", q.VHost, q.Name, u.queue, u), q}
}

func (l *queueLink) describe() bridge.Link {
	d := l.link.describe()
	d.Definition += fmt.Sprint(uint64(l.localQueue.ID))
	d.Queue, d.Run = l.localQueue.Name, l.run
	if l.localQueue.AutoDelete && l.queue == "" && l.allowsCleanup() && l.configErr == nil {
		d.Remove = l.remove
	}
	return d
}

func (l *queueLink) run(ctx context.Context, h bridge.Host) error {
	demandHost, ok := h.(DemandHost)
	if !ok {
		return errors.New("the host cannot observe the consumers of queues")
	}
	ends, err := l.connect(ctx, h)
	if err != nil {
		return err
	}
	defer ends.Close()
	cfg := l.pumpConfig()
	if cfg.Poll, err = l.ensureUpstreamQueue(ctx, h, ends.Source); err != nil {
		return fmt.Errorf("prepare the upstream queue: %w", err)
	}
	if cfg.Poll { // a polling link has no consumer, so only the lock shows that it may hold the queue's messages
		if err := pump.ShareLock(ctx, ends.Source, l.remoteName); err != nil {
			return fmt.Errorf("lock the upstream queue: %w", err)
		}
	}
	active := make(chan bool)
	cfg.Queue, cfg.ToQueue, cfg.Active = l.remoteName, l.localQueue.Name, active
	cfg.BeforeConsume = l.autoDeleteGuard(ends.Source)
	cfg.Args, cfg.Transform = mq.Table{{Key: "x-priority", Value: linkPriority}}, l.transform(ends.SourceURI.String())
	return l.pumpAndWatch(ctx, h, ends, cfg, func(ctx context.Context) error { return l.followDemand(ctx, demandHost, active) })
}

// declaredMarker returns the state that the link saves after declaring an auto-delete upstream queue.
func (l *queueLink) declaredMarker() string { return "declared at " + l.uris[0].String() }

// declaration returns a declaration of the upstream queue with the properties of the local queue.
func (l *queueLink) declaration() mq.QueueDeclare {
	args, _ := meta.CutGiven(l.localQueue.Args)
	return mq.QueueDeclare{Name: l.remoteName, Durable: l.localQueue.Durable, AutoDelete: l.localQueue.AutoDelete, Args: args}
}

// ensureUpstreamQueue declares the upstream queue unless it exists, and reports whether it is auto-delete.
func (l *queueLink) ensureUpstreamQueue(ctx context.Context, h bridge.Host, c *client.Conn) (autoDelete bool, _ error) {
	declare := l.declaration()
	found, err := exists(ctx, c, mq.QueueDeclare{Name: l.remoteName, Passive: true})
	switch {
	case err != nil:
		return false, err
	case found:
		autoDelete, _, err = pump.IsAutoDelete(ctx, c, declare)
		return autoDelete, err
	}
	if _, err = pump.Change(ctx, c, declare); err == nil && declare.AutoDelete {
		err = h.Save(ctx, []byte(l.declaredMarker()))
	}
	return declare.AutoDelete, err
}

// refusalInterval is the minimum time between declarations after the upstream has refused one, because it
// logs each refusal as an error.
const refusalInterval = time.Second

// autoDeleteGuard returns a function that fails if the upstream queue has become auto-delete, so that the
// next run polls it. A paused link has no consumer, and is not notified when a client replaces the queue.
func (l *queueLink) autoDeleteGuard(c *client.Conn) func(context.Context) error {
	var nextCheck time.Time
	return func(ctx context.Context) error {
		if time.Now().Before(nextCheck) {
			return nil
		}
		autoDelete, refused, err := pump.IsAutoDelete(ctx, c, l.declaration())
		if refused {
			nextCheck = time.Now().Add(refusalInterval)
		}
		if autoDelete && err == nil {
			return errors.New("the upstream queue is now auto-delete, or the link has lost configure access to it")
		}
		return err
	}
}

// followDemand sends each change of the local queue's demand to active.
func (l *queueLink) followDemand(ctx context.Context, h DemandHost, active chan<- bool) (err error) {
	for demand := false; ; {
		if demand, err = h.AwaitDemand(ctx, l.localQueue, demand); err != nil {
			return fmt.Errorf("observe the local queue: %w", err)
		}
		select {
		case active <- demand:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// exists sends a passive declaration, and reports whether the queue or exchange exists.
func exists(ctx context.Context, c *client.Conn, passive mq.Op) (bool, error) {
	_, err := pump.Change(ctx, c, passive)
	if pump.IsAbsent(err) {
		return false, nil
	}
	return err == nil, err
}
