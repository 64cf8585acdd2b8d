package oncetest

import (
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

// publishIdentical publishes messages with the same body, and the same id.
func (r *fixture) publishIdentical(id string) {
	want := r.src.Ready("in") + prefetch
	r.src.With(func(ch *amqp091.Channel) (err error) {
		for i := 0; i < prefetch && err == nil; i++ {
			err = ch.Publish("", "in", false, false, amqp091.Publishing{MessageId: id, Body: []byte("{}")})
		}
		return err
	})
	r.src.AwaitReady("in", want)
}

// A restored source reuses its sequence numbers for new messages.
func TestRestoredSourceMessagesArrive(t *testing.T) {
	for name, c := range map[string]struct {
		id          string
		redelivered bool
	}{
		"equal messages":             {id: "old"},
		"redelivered, with other id": {id: "new", redelivered: true},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, 1, func(r *fixture) {
				restore := cluster.Copy(r.src.Cluster)
				check(r.t, r.src.Heal())
				r.publishIdentical("old")
				first := r.startPump(1)
				r.awaitSettled()
				first.stop()

				restore()
				check(r.t, r.src.Heal())
				r.publishIdentical(c.id)
				if c.redelivered {
					peek(r.t, r.src)
					r.src.AwaitReady("in", prefetch)
				}
				r.runs = 0 // a restored host reuses its epoch and its connection serial numbers
				r.startPump(1)
				r.awaitSettled()
				if got := r.dst.Ready("out"); got != 2*prefetch {
					r.t.Errorf("%d messages arrived, want %d", got, 2*prefetch)
				}
			})
		})
	}
}

// The restarts raise the link's epoch, and the restore lowers it.
func TestShovelResumesAfterRestore(t *testing.T) {
	withFixture(t, 1, func(r *fixture) {
		r.src.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "in", "dest-uri": r.dst.URIs(), "dest-queue": "out", "reconnect-delay": 1,
		})
		restore := cluster.Copy(r.src.Cluster)
		for range 2 {
			check(r.t, r.src.Heal())
			r.src.Kill(r.src.Node(0))()
		}
		check(r.t, r.src.Heal())
		r.publishAndAwait(prefetch)
		r.awaitSettled()

		restore()
		check(r.t, r.src.Heal())
		r.publishAndAwait(prefetch)
		r.checkExactlyOnce()
	})
}

// A host below meta.LevelRefusals sends no checksums, so its successor must find keys without one.
func TestInDoubtMessagesArriveOnceAcrossUpgrade(t *testing.T) {
	for _, nextLevel := range []int{11, 12} {
		t.Run(fmt.Sprint("level ", nextLevel), func(t *testing.T) {
			withFixture(t, 1, func(r *fixture) {
				r.level = 11
				first := r.startWarmPump(1)
				first.destination.dropReads.Store(true)
				r.publishAndAwait(prefetch)
				first.stop()

				r.level = nextLevel
				r.startPump(2)
				r.checkExactlyOnce()
			})
		})
	}
}
