package broker

import (
	"testing"
	"time"

	"warren/mq"
	"warren/mq/mqtt"
)

func TestAtomicCommitRefusesMessageThatCannotFit(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.declareIn(2, "small", "x-max-length-bytes", int32(3), "x-overflow", "reject-publish")
		h.declareIn(2, "zero", "x-max-length", int32(0), "x-overflow", "reject-publish")
		h.declareIn(2, "keyed", "x-max-length", int32(0), "x-overflow", "reject-publish", "x-group-header", "k")
		h.declareIn(2, "dlx", "x-max-length-bytes", int32(3), "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "out")
		d := h.worker.mustGet(t, "in")
		for queue, text := range map[string]string{"small": "max-length-bytes is 3", "zero": "no consumer", "keyed": "by key"} {
			wantCode(t, h.commit(d, toQueue("out", "refused"), toQueue(queue, "four")), mq.PreconditionFailed, text)
		}
		h.s.mustConsume(t, mq.ConsumeSpec{Queue: "zero", NoAck: true}, newInbox())
		h.wantCommitted(h.commit(d, toQueue("small", "one"), toQueue("zero", "taken"), toQueue("dlx", "dead letter")))
		h.wantNothingStaged()
		h.wantQueue("out", "dead letter")
	})
}

func TestMQTTQoS2IsRefusedByFullQueue(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		limits := args("x-max-length", int32(1), "x-max-length-bytes", int32(3), "x-overflow", "reject-publish")
		h.observer.mustChange(t, mq.QueueDeclare{Name: "full", Durable: true, Args: limits}, mq.QueueBind{Queue: "full", Exchange: "amq.topic", RoutingKey: "#"})
		request := mqtt.Connect{Expiry: time.Hour, Refusable: true}
		d := h.nodes[2].connectDevice(t, request)
		d.checkOutcome(d.store(1, deviceMessage("large", false)), mq.Refused)
		d.checkOutcome(d.store(1, deviceMessage("a", false)), mq.Confirmed)
		d.checkOutcome(d.store(2, deviceMessage("b", false)), mq.Confirmed)
		d.checkOutcome(d.release(1), mq.Confirmed)
		d.checkOutcome(d.store(3, deviceMessage("c", false)), mq.Refused)
		d.Close(mqtt.Disconnect{})

		d = h.nodes[1].connectDevice(t, request).checkPresent(true)
		d.checkOutcome(d.store(2, deviceMessage("b", false)), mq.Confirmed) // it is already stored
		d = h.nodes[1].connectDevice(t, mqtt.Connect{ClientID: "mqtt3", Expiry: time.Hour})
		d.checkOutcome(d.store(1, deviceMessage("d", false)), mq.Confirmed)
		h.checkObserved(time.Second, "a")
	})
}
