package oncetest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

// The network stall withholds confirms from a shovel that runs at the source, and withholds the
// acknowledgements of a shovel that runs at the destination. Some messages are therefore in doubt whenever a
// node is killed.
func TestShovelExactlyOnceAcrossNodeKills(t *testing.T) {
	for _, mode := range []string{"push", "pull"} {
		t.Run(mode, func(t *testing.T) {
			withFixture(t, 3, func(r *fixture) {
				host, shovel := r.src, linktest.Object{"src-uri": "amqp://", "dest-uri": r.dst.URIs()}
				if mode == "pull" {
					host, shovel = r.dst, linktest.Object{"src-uri": r.src.URIs(), "dest-uri": "amqp://"}
				}
				shovel["src-queue"], shovel["dest-queue"], shovel["reconnect-delay"] = "in", "out", 1
				host.SetParameter("shovel", "s", shovel)
				for _, victim := range []struct {
					cluster  *linktest.Cluster
					nodeName func() string
				}{
					{host, func() string { return host.AwaitShovel("s", "running")["node"].(string) }},
					{r.src, func() string { return fetchQueueInfo(r.src, "in").Node }},
					{r.dst, func() string { return fetchQueueInfo(r.dst, "out").Node }},
				} {
					r.publishAndAwait(2 * prefetch)
					r.awaitSettled()
					node := victim.cluster.NodeNamed(victim.nodeName())
					repair := r.dst.Stall(r.src)
					r.publishAndAwait(prefetch)
					restart := victim.cluster.Kill(node)
					r.src.Reset(r.dst)
					repair()
					restart()
					check(r.t, victim.cluster.Heal())
				}
				r.checkExactlyOnce()
			})
		})
	}
}

func TestDeleteEmptyDestinationLosesNothing(t *testing.T) {
	t.Run("with keys", func(t *testing.T) { deleteEmptyDestination(t, true) })
	t.Run("without keys", func(t *testing.T) { deleteEmptyDestination(t, false) }) // as from RabbitMQ
}

// deleteEmptyDestination deletes the destination queue while messages arrive. The shovel declares the queue
// again.
func deleteEmptyDestination(t *testing.T, deduplicate bool) {
	withFixture(t, 3, func(r *fixture) {
		r.src.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": r.dst.URIs(), "dest-queue": "out", "deduplicate": deduplicate})
		for round := range deletionRounds {
			r.publishDuringDeletion(t, "out", round)
		}
	})
}

func TestQueueDeletionCausesNoDuplicatesInOthers(t *testing.T) {
	withFixture(t, 3, func(r *fixture) {
		r.dst.Bind("out", "", "amq.fanout")
		r.src.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": r.dst.URIs(), "dest-exchange": "amq.fanout", "deduplicate": false})
		for round := range deletionRounds {
			r.dst.DeclareQueue("subscriber", nil)
			r.dst.Bind("subscriber", "", "amq.fanout")
			r.publishDuringDeletion(t, "subscriber", round)
			r.dst.With(func(ch *amqp091.Channel) error {
				_, err := ch.QueueDelete("subscriber", false, false, false)
				return err
			})
		}
	})
}

const deletionRounds = 40

// publishDuringDeletion deletes a queue if it is empty, and checks that each message reaches "out" once. The
// round number shifts the time of the deletion relative to the arrival of the messages.
func (r *fixture) publishDuringDeletion(t *testing.T, queue string, round int) {
	r.src.AwaitShovel("s", "running")
	r.dst.Via = round % 3
	publisher, operator, done := r.src.Channel(), r.dst.Channel(), make(chan struct{})
	go func() {
		defer close(done)
		<-time.After(time.Duration(round) * time.Millisecond)
		_, _ = operator.QueueDelete(queue, false, true, false) // fails if a message has arrived
	}()
	<-time.After(10 * time.Millisecond)
	r.published = linktest.Numbered(10)
	for _, body := range r.published {
		check(t, publisher.Publish("", "in", false, false, amqp091.Publishing{Body: []byte(body)}))
	}
	<-done
	<-time.After(10 * time.Second)
	r.checkExactlyOnce()
}
