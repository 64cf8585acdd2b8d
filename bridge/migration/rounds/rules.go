package rounds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"warren/mq"
)

// rulesMaxAge is how old the rules of RabbitMQ's queue may be when a round begins.
const rulesMaxAge = 5 * time.Second

// Rules describes how a queue may discard messages. A negative number means no limit.
type Rules struct {
	// MaxLength and MaxBytes are the limits beyond which the queue drops or dead-letters messages.
	MaxLength, MaxBytes int64
	// Bounded is set if RabbitMQ's queue may refuse messages when it is full.
	Bounded bool
	// CountsProperties is set if MaxBytes covers the properties of messages as well as their bodies.
	CountsProperties bool
	TTLMs            int64
	// DeadLetterRoute describes the route of the queue's dead letters; "" if it has none.
	DeadLetterRoute string
	// DeliveryLimit is the queue's delivery limit, if a link's lost connection counts towards it.
	DeliveryLimit int64
	// DelayMs is the longest that a message waits before it is delivered again.
	DelayMs int64
	// ConsumeObstacle is the reason why a link must not consume from the queue, and PublishObstacle why it
	// must not publish to it.
	ConsumeObstacle, PublishObstacle error
	// RouteObstacle is the reason why the queue's messages must stay in it. Unlike ConsumeObstacle, it makes
	// consuming useless but not harmful.
	RouteObstacle error
}

// Obstacle returns an error that explains why no message may move from source to destination, or nil.
func Obstacle(source, destination Rules) error {
	return cmp.Or(source.ConsumeObstacle, destination.checkSource(source))
}

func (r Rules) checkSource(source Rules) error {
	if r.TTLMs >= 0 && (source.TTLMs < 0 || source.TTLMs > r.TTLMs) {
		return errors.New("the destination has a shorter message-ttl than the source, and would discard the backlog: set the same on both brokers")
	}
	if source.DeadLetterRoute != "" && r.DeadLetterRoute != source.DeadLetterRoute {
		return fmt.Errorf("the source's dead letters go to %s, and the destination could discard them: "+
			"set the same dead-letter-exchange and dead-letter-routing-key on both brokers", source.DeadLetterRoute)
	}
	return r.PublishObstacle
}

// rules returns the rules of the source queue and of the destination queue.
func (s *session) rules() (source, destination Rules) {
	if s.direction == Inward {
		return s.remoteRules, s.LocalRules()
	}
	return s.LocalRules(), s.remoteRules
}

// refreshRules reads the rules of RabbitMQ's queue if they are older than maxAge. A failure does not end the
// session, because RabbitMQ would count the disconnect as a failed delivery. The link only stops publishing
// to that queue.
func (s *session) refreshRules(ctx context.Context, maxAge time.Duration) {
	if time.Since(s.rulesReadAt) >= maxAge {
		_ = withStepTimeout(ctx, s.readRules)
	}
}

func (s *session) readRules(ctx context.Context) error {
	rules, err := s.RemoteRules(ctx)
	if s.rulesReadAt = time.Now(); err == nil {
		s.remoteRules = rules
	} else {
		s.remoteRules.PublishObstacle = fmt.Errorf("the queue's limits are unknown while RabbitMQ's management API does not respond: %w", err)
	}
	return err
}

// admissiblePrefix returns the longest prefix of a round that the destination can accept without discarding messages. If
// that prefix is empty, it returns the reason.
func (s *session) admissiblePrefix(ctx context.Context, round []*message) (_ []*message, refusal error) {
	source, destination := s.rules()
	length, bytes := int64(len(round)), int64(-1)
	if refusal = destination.checkSource(source); refusal == nil && (destination.MaxLength >= 0 || destination.MaxBytes >= 0) {
		length, bytes, refusal = s.destinationCapacity(ctx, destination, length)
	}
	for i, m := range round {
		if m.accepted { // RabbitMQ accepted it in an earlier session
			continue
		}
		size := int64(m.size())
		if !destination.CountsProperties {
			size -= int64(len(m.content.Head()))
		}
		switch {
		case refusal != nil:
		case length <= 0:
			refusal = fmt.Errorf("the destination has reached its max-length of %d: consume from it, or raise or remove that limit", destination.MaxLength)
		case destination.MaxBytes >= 0 && size > bytes:
			refusal = errors.New("the destination has max-length-bytes, so it gets only a round that fits, and only while it is empty: " +
				"consume from it, remove that limit, or set overflow to reject-publish")
		}
		if refusal != nil && i == 0 {
			return nil, refusal
		} else if refusal != nil {
			return round[:i], nil
		}
		length, bytes = length-1, bytes-size
	}
	return round, nil
}

// destinationCapacity returns how many messages and bytes the destination can accept. AMQP reveals only a queue's
// length, so its bytes are known only while it is empty.
func (s *session) destinationCapacity(ctx context.Context, limits Rules, wanted int64) (length, bytes int64, err error) {
	var counts mq.Reply
	err = withStepTimeout(ctx, func(ctx context.Context) (err error) {
		if s.direction == Outward {
			counts, err = s.queueCounts(ctx, s.ledger.Channel)
		} else if err = s.openDestination(ctx); err == nil {
			counts, err = s.queueCounts(ctx, s.local)
		}
		return err
	})
	if err != nil && s.direction == Inward {
		s.closeLocal()
	}
	if length, bytes = wanted, -1; limits.MaxLength >= 0 {
		length = limits.MaxLength - int64(counts.Messages)
		// An interrupted round can be published again only while the queue has room for at least one message.
		// The message that fills the queue therefore gets a round of its own.
		if s.direction == Inward && length > 1 {
			length--
		}
	}
	if counts.Messages == 0 {
		bytes = limits.MaxBytes
	}
	return length, bytes, err
}

// queueCounts returns the numbers of ready messages and of consumers of the queue at one end.
func (s *session) queueCounts(ctx context.Context, end Channel) (mq.Reply, error) {
	return end.Change(ctx, mq.QueueDeclare{Name: s.Queue, Passive: true})
}
