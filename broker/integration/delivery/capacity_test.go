package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
	"warren/mq/mqtt"
)

func TestMQTTQoS2IsRefusedByFullQueue(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		limits := brokertest.Args("x-max-length", int32(1), "x-max-length-bytes", int32(3), "x-overflow", "reject-publish")
		h.observer.MustChange(t, mq.QueueDeclare{Name: "full", Durable: true, Args: limits}, mq.QueueBind{Queue: "full", Exchange: "amq.topic", RoutingKey: "#"})
		request := mqtt.Connect{Expiry: time.Hour, Refusable: true}
		d := connectDevice(t, h.Nodes[2], request)
		d.checkOutcome(d.store(1, deviceMessage("large", false)), mq.Refused)
		d.checkOutcome(d.store(1, deviceMessage("a", false)), mq.Confirmed)
		d.checkOutcome(d.store(2, deviceMessage("b", false)), mq.Confirmed)
		d.checkOutcome(d.release(1), mq.Confirmed)
		d.checkOutcome(d.store(3, deviceMessage("c", false)), mq.Refused)
		d.Close(mqtt.Disconnect{})

		d = connectDevice(t, h.Nodes[1], request).checkPresent(true)
		d.checkOutcome(d.store(2, deviceMessage("b", false)), mq.Confirmed) // it is already stored
		d = connectDevice(t, h.Nodes[1], mqtt.Connect{ClientID: "mqtt3", Expiry: time.Hour})
		d.checkOutcome(d.store(1, deviceMessage("d", false)), mq.Confirmed)
		h.checkObserved(time.Second, "a")
	})
}
