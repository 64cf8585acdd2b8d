package migration

import (
	"context"
	"fmt"
	"math"
	"time"

	"warren/bridge/migration/rounds"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// renewInterval is how often the coordinator touches RabbitMQ's expiring queues.
	renewInterval = 30 * time.Second
	// expiryMin is the shortest expiry that leaves time for failovers and restarts between two renewals.
	expiryMin = 5 * time.Minute
)

// renewExpiringQueues keeps the linked queues in RabbitMQ from expiring, whatever their links are doing. Package shard does
// the same for the linked queues in this cluster.
func (s *Service) renewExpiringQueues(ctx context.Context, v *meta.View, st *state) (problems []string, _ error) {
	remote := s.rabbitMQ(st.Source)
	p, err := remote.product(ctx)
	if err != nil {
		return nil, err
	}
	queues, err := remote.queues(ctx)
	for _, q := range queues {
		if _, linked := recordOf(v, q.objectKey()); linked && q.limit("expires") >= 0 {
			if err := s.touchQueue(ctx, st, p, q); err != nil {
				problems = append(problems, fmt.Sprintf("%s may expire in RabbitMQ: %v", q.objectKey(), err))
			}
		}
	}
	return problems, err
}

func (q remoteQueue) isRenewedByDelivery(p product) bool { return q.Type == "quorum" && !p.isWarren() }

// touchQueue resets the expiry timer of a queue. For a classic queue, a declaration is enough. A quorum queue
// needs a consumer, which may receive one message and then requeues it.
func (s *Service) touchQueue(ctx context.Context, st *state, p product, q remoteQueue) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := s.dial(ctx, st.Source, q.VHost, "renew")
	if err != nil {
		return err
	}
	defer conn.Close()
	reply, err := pump.Change(ctx, conn, mq.QueueDeclare{Name: q.Name, Passive: true})
	if err != nil || reply.Consumers > 0 || !q.isRenewedByDelivery(p) {
		return err
	}
	if q.deliveryLimit(p) >= 0 { // a delivery could use up the message's last permitted attempt
		return q.rules(p, true).PublishObstacle
	}
	ch, err := conn.Channel(ctx)
	if err != nil {
		return err
	}
	ch.DiscardContent()
	if err := ch.Consume(ctx, rounds.Prefix+"renew", mq.ConsumeSpec{Queue: q.Name, Prefetch: 1, Priority: -1}); err != nil {
		return err
	}
	if err := ch.Cancel(ctx); err != nil {
		return err
	}
	for _, d := range ch.Deliveries.Take(math.MaxInt) {
		ch.Requeue(d.Tag, false)
	}
	return ch.Close(ctx)
}
