package pump

import (
	"context"

	"warren/amqp/client"
	"warren/mq"
)

// The number of ticks between two polls of the backlog.
const (
	pollTicksBusy = 2
	pollTicksIdle = 10
)

// backlog is the last observed state of the source queue. It comes from passive declares on a separate
// channel, because a refusal closes the channel.
type backlog struct {
	ch             *client.Channel // used only by the goroutine that polls
	polling        bool
	hasPolled      bool
	forbidden      bool // the user may not inspect the queue
	ticksSincePoll int
	sawDeliveries  bool  // messages have arrived since the last poll
	messages       int64 // -1 if unknown
	// drained is set if two consecutive polls found the queue empty, no message arrived between them, and the
	// queue had no other consumer. Another consumer, such as a former connection of this link, could still
	// requeue messages.
	drained bool
}

// pollBacklog asks for the length of the source queue when that is due. A failure does not stop the link.
func (p *pump) pollBacklog() {
	if p.ends.Source == nil {
		return // AMQP 1.0 has no such request
	}
	b := &p.backlog
	idle := b.messages == 0 && !b.sawDeliveries
	due := !b.hasPolled || b.ticksSincePoll >= pollTicksIdle || b.ticksSincePoll >= pollTicksBusy && !idle
	due = due || b.ticksSincePoll > 0 && !p.source.active // while the pump is paused, the declare keeps the queue from expiring
	if !due || b.polling || b.forbidden || !p.source.established {
		return
	}
	b.hasPolled, b.ticksSincePoll, b.sawDeliveries = true, 0, false
	var reply mq.Reply
	var err error
	p.startCall(&b.polling, func(ctx context.Context) error {
		reply, err = b.queryQueue(ctx, p.ends.Source, p.PassiveDeclare(p.host, p.ends.Source))
		return nil
	}, func() {
		b.messages, b.forbidden = int64(reply.Messages), HasCode(err, mq.AccessRefused)
		if err != nil {
			b.messages = -1
		}
		b.drained = idle && !b.sawDeliveries && b.messages == 0 && reply.Consumers <= 1
	})
}

func (b *backlog) queryQueue(ctx context.Context, c *client.Conn, inspection mq.QueueDeclare) (reply mq.Reply, err error) {
	if b.ch == nil {
		b.ch, err = c.Channel(ctx)
	}
	if err == nil {
		reply, err = b.ch.Change(ctx, inspection)
	}
	if err != nil {
		b.ch = nil
	}
	return reply, err
}
