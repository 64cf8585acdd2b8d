package manual

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"
)

// peerURL is the login that the pages on links use at node2, which is a separate cluster.
const peerURL = "amqp://link:change-me@10.0.0.2/"

func linkClusters(l *lab) {
	l.install("node1", "node2")
	l.sh("node2", "warren ctl add_user link change-me; warren ctl set_permissions link '.*' '.*' '.*'")
	l.sh("node1", "echo change-me >/etc/warren/west.password")
	l.section("operate/links.md#restrict-hosts-and-hide-passwords").run("node1")
	l.sh("node1", "systemctl restart warren; warren ctl await_startup")

	l.publish("node1", guestURL, "orders")
	l.section("operate/shovels.md#move-a-queue").run("node1")
	l.awaitScript("node2", "warren ctl list_queues name messages | grep -E '^orders\\s+"+strconv.Itoa(batchSize)+"$'")
	l.wantMessages(workstation, peerURL, "orders")

	l.section("operate/federation.md#federate-an-exchange").run("node1")
	l.eventually(l.copyEvent)
	l.section("operate/federation.md#federate-a-queue").run("node1")
	l.publish(workstation, peerURL, "jobs")
	l.must(l.withChannel("node1", guestURL, amqp.Config{}, consumeOne("jobs")))
	l.section("operate/links.md#find-a-stuck-link").run("node1").wantOutput(`orders.*running`, `amq\.topic.*running`)

	const shovel = `warren ctl set_parameter shovel other '{"src-uri": "amqp://", "src-queue": "other", "dest-uri": "%s"}'`
	l.sh("node1", fmt.Sprintf(shovel, "amqp://node2?credentials=west"))
	l.awaitScript("node1", "warren ctl shovel_status | grep 'other.*running'")
	_, err := l.machineByName("node1").run(fmt.Sprintf(shovel, "amqp://10.0.0.100"), nil)
	l.wantError("a shovel to a host that is not allowed", err)
}

// copyEvent publishes to amq.topic at node2, and fails unless such a message has reached a queue at node1.
func (l *lab) copyEvent() error {
	l.must(l.withChannel(workstation, peerURL, amqp.Config{}, func(ch *amqp.Channel) error {
		return ch.Publish("amq.topic", "event", false, false, amqp.Publishing{})
	}))
	return l.withChannel("node1", guestURL, amqp.Config{}, func(ch *amqp.Channel) error {
		q, err := ch.QueueDeclare("events", true, false, false, false, nil)
		if err != nil || q.Messages > 0 {
			return err
		}
		return errors.Join(ch.QueueBind(q.Name, "event", "amq.topic", false, nil), errors.New("no event has arrived"))
	})
}

// consumeOne declares a queue and waits for a delivery.
func consumeOne(queue string) func(*amqp.Channel) error {
	return func(ch *amqp.Channel) error {
		if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		if _, ok := <-deliveries; !ok {
			return fmt.Errorf("%s delivered no message", queue)
		}
		return nil
	}
}
