package brokertest

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"warren/mq/mqtt"
)

// SubscriberBytes is the size of a TransientClient's buffer.
const SubscriberBytes = 64 << 10

// TransientClient is an MQTT client with a transient session. It reads only when the test does.
type TransientClient struct {
	mqtt.Subscriber
	mu    sync.Mutex
	ended error
}

// SubscribeTo opens a transient MQTT subscriber of an exchange.
func (n *Node) SubscribeTo(t *testing.T, exchange string, subscriptions ...mqtt.Subscription) *TransientClient {
	t.Helper()
	c := &TransientClient{}
	c.Subscriber = n.Connect(t).OpenSubscriber(mqtt.SubscriberSpec{
		ClientID: "client", Exchange: exchange, Queue: "q", MaxQueuedBytes: SubscriberBytes, Ready: func() {},
		Ended: func(err error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.ended = err
		},
	})
	if errs := c.Subscribe(t.Context(), subscriptions...); errs != nil {
		t.Fatal(errs)
	}
	return c
}

// Subscribe opens a transient MQTT subscriber of amq.topic.
func (n *Node) Subscribe(t *testing.T, filter string, qos uint8) *TransientClient {
	t.Helper()
	return n.SubscribeTo(t, "amq.topic", mqtt.Subscription{Filter: filter, QoS: qos})
}

// EndReason returns the error that ended the subscriber, or nil.
func (c *TransientClient) EndReason() error {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// TakeAll returns the topics of the buffered messages, once the cluster is idle.
func (c *TransientClient) TakeAll() (topics []string) {
	synctest.Wait()
	for d, ok := c.Next(true); ok; d, ok = c.Next(true) {
		topics = append(topics, d.Topic)
	}
	return topics
}

// Want takes all messages, and checks their topics.
func (c *TransientClient) Want(t *testing.T, topics ...string) {
	t.Helper()
	if got := c.TakeAll(); !slices.Equal(got, topics) {
		t.Errorf("received %d messages %.200q, want %d: %.200q", len(got), fmt.Sprint(got), len(topics), fmt.Sprint(topics))
	}
}
