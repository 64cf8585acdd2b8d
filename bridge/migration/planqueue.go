package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"warren/bridge/migration/streamcopy"
	"warren/management/api"
)

// planConsumers returns the applications' consumers. If RabbitMQ does not list them, only their numbers are real.
func (s *Service) planConsumers(ctx context.Context, p *plan, queues []remoteQueue) (map[objectKey][]remoteConsumer, error) {
	consumers, err := s.rabbitMQ(p.source).consumers(ctx)
	if !errors.Is(err, errNoStatistics) {
		return consumers, err
	}
	scope := scopeOf(p.source)
	inScope := slices.DeleteFunc(slices.Clone(queues), func(q remoteQueue) bool { return !scope.hasQueue(q.objectKey()) })
	counts := s.countQueues(ctx, p.view, &state{Source: p.source}, inScope, nil) // checkAccess reports a failure to connect
	for i, q := range queues {
		c := counts[q.objectKey()]
		if consumers[q.objectKey()] = make([]remoteConsumer, c.consumers); q.Type == "stream" {
			queues[i].Messages = c.ready
		}
	}
	return consumers, nil
}

func (p *plan) checkQueue(q remoteQueue, broker product, consumers []remoteConsumer) {
	key := q.objectKey()
	switch local := p.view.Queue(q.VHost, q.Name); {
	case local != nil && local.IsStream() != (q.Type == "stream"):
		p.block("%s is a stream on only one of the brokers: delete it on Warren", key)
		return
	case q.Type == "stream":
		p.checkStream(q, len(consumers))
		return
	case strings.HasPrefix(q.Name, localShovelPrefix):
		p.warn("%s belongs to a shovel, and gets no link: delete that shovel only after its publishers have moved and the queue is empty", key)
		return
	case q.AutoDelete && q.Messages > 0:
		p.warn("%s is auto-delete, and gets no link: let its consumers finish its %s, which RabbitMQ deletes when they leave", key, pluralize(q.Messages, "message"))
		return
	case q.Exclusive || !q.Durable || q.AutoDelete || strings.HasPrefix(q.Name, "amq."):
		p.remarks.add(key, "an exclusive, transient, auto-delete or server-named queue gets no link: move its publishers and consumers together")
		return
	}
	p.Queues = append(p.Queues, api.MigrationBacklog{VHost: q.VHost, Name: q.Name, Messages: q.Messages, Bytes: q.Bytes, Consumers: len(consumers)})
	p.checkRules(q, broker)
	if strings.HasPrefix(q.Name, "mqtt-subscription-") {
		p.remarks.add(key, "the queue belongs to an MQTT session: disconnect its client, switch the queue, and then connect the client to Warren")
	}
	if q.hasSetting("overflow", "reject-publish") {
		p.remarks.add(key, "the queue refuses messages when it is full, so a cut connection towards RabbitMQ can duplicate messages")
	}
	if q.hasSetting("message-deduplication", "true") {
		p.warn("%s deduplicates on Warren: unless it does so on RabbitMQ too, let its consumers empty it first, "+
			"because moved messages that repeat an x-deduplication-header are dropped", key)
	}
	if slices.ContainsFunc(consumers, func(c remoteConsumer) bool { return c.Exclusive }) {
		p.warn("%s has an exclusive consumer, which the link's consumer would keep out: stop it, switch the queue, and then start it on Warren", key)
	}
}

func (p *plan) checkStream(q remoteQueue, consumers int) {
	key := q.objectKey()
	if err := shovelObstacle(onlyLinks(p.remoteDefs.defs), key); err != nil {
		p.remarks.add(key, err.Error())
		return
	}
	p.Queues = append(p.Queues, api.MigrationBacklog{VHost: q.VHost, Name: q.Name, Messages: q.Messages, Bytes: q.Bytes, Consumers: consumers})
	p.remarks.add(key, "a stream is copied to Warren, and not back, so move its consumers before its publishers. Messages get new offsets and timestamps; "+
		"the header "+streamcopy.OffsetHeader+" has the old offset. Stored consumer offsets and publishing IDs are not copied")
	if p.mayHaveCompressedBatches {
		p.assessment.risks.add(key, compressedRisk)
	}
	if key.isStream(p.view) {
		p.remarks.add(key, "the stream exists on Warren, and the copy is appended to it: if it has these messages already, delete it there, or use --exclude")
	}
}

func (p *plan) checkRules(q remoteQueue, broker product) {
	key, rules := q.objectKey(), q.rules(broker)
	p.assessment.add(key, nil, func(accepted acceptedRisks) error {
		q.accepted = accepted
		rules := q.rules(broker)
		return cmp.Or(rules.ConsumeObstacle, rules.PublishObstacle)
	})
	if rules.DeliveryLimit > 0 && q.keepsDeadLetters {
		p.remarks.add(key, fmt.Sprintf("a message that has reached the delivery limit %d is dead-lettered if the link's connection is cut during its last delivery", rules.DeliveryLimit))
	}
	if expires := q.limit("expires"); expires >= expiryMin.Milliseconds() && q.isRenewable(broker, rules) {
		outage := time.Duration(min(expires-expires/renewalsPerExpiry, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		p.remarks.add(key, fmt.Sprintf("the migration suspends expires, unless Warren cannot reach RabbitMQ for %v", outage))
	}
	if rules.TTLMs >= 0 {
		p.remarks.add(key, "the message TTL starts again when a message moves")
	}
	if rules.MaxLength >= 0 || rules.MaxBytes >= 0 {
		p.remarks.add(key, "the link waits while the destination is at its length limit; with max-length-bytes, until it is empty")
	}
}

// checkRetryQueues names the queues that will take the side of others.
func (p *plan) checkRetryQueues(graph *deadLetterGraph) {
	var records []queueRecord
	for _, q := range p.Queues {
		r := newRecord(objectKey{q.VHost, q.Name})
		r.Independent, r.Stream = q.Consumers > 0, graph.queues[r.objectKey()].isStream()
		records = append(records, r)
	}
	graph.followWorkQueues(records)
	for _, r := range records {
		if r.Follows != "" {
			p.remarks.add(r.objectKey(), fmt.Sprintf("a retry queue, which follows the work queue '%s'", r.Follows))
		}
	}
}

// addQueueFindings adds the collected remarks, risks and obstacles of the queues.
func (p *plan) addQueueFindings() {
	for _, text := range p.remarks.lines() {
		p.warn("%s", text)
	}
	for _, text := range p.assessment.risks.lines() {
		p.Obstacles = append(p.Obstacles, api.MigrationObstacle{Blocking: !p.source.AcceptRisk, Risk: true, Text: text})
	}
	for _, text := range p.assessment.obstacles.lines() {
		p.block("%s", text)
	}
}
