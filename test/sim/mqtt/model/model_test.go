package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/timeline"
)

const second = time.Second

// validHistory returns a history in which device 1 publishes m1 and m2, which are retained, and aborts with the
// will m0. It then connects again and publishes m3. Device 0 subscribes, and receives m1 and m2 after it has moved.
func validHistory() *History {
	h := &History{KeepAlive: 3 * second, StoredAt: 25 * second, Stored: []int{0}}
	connect := func(device int, expiry, from, to time.Duration) *Connection {
		c := &Connection{Number: len(h.Connections), Device: device, Expiry: expiry, Sent: from, Accepted: from + 1, LastHeard: to, Ended: to, Closed: to}
		h.Connections = append(h.Connections, c)
		return c
	}
	publish := func(c *Connection, topic string, at time.Duration) *Message {
		m := &Message{ID: len(h.Messages), Device: c.Device, Topic: topic, QoS: 2, Retain: topic == "t/a", Connections: []*Connection{c}, Sent: at, Acked: at + 1}
		h.Messages = append(h.Messages, m)
		return m
	}
	first, publisher := connect(0, time.Hour, 0, second), connect(1, 0, second, 5*second)
	moved, returned := connect(0, time.Hour, 6*second, 30*second), connect(1, 0, 7*second, 10*second)
	moved.Present = true
	will, m1, m2, m3 := publish(publisher, "status", second), publish(publisher, "t/a", 2*second), publish(publisher, "t/a", 3*second), publish(returned, "status", 8*second)
	publisher.Will, will.IsWill, will.Acked = will, true, Never
	h.Subscriptions = []*Subscription{{Connection: first, Filter: "t/+", QoS: 2, Sent: 2, Acked: 3}}
	h.Deliveries = []Delivery{{At: 7 * second, Connection: moved, Message: m1, QoS: 2}, {At: 8 * second, Connection: moved, Message: m2, QoS: 2}}
	h.Reads = []Read{{timeline.Span{From: 31 * second, To: 32 * second}, map[string]*Message{"t/a": m2}}}
	h.Audit = []*Message{m1, m2, will, m3}
	return h
}

func TestCheck(t *testing.T) {
	withAudit := func(ids ...int) func(*History) {
		return func(h *History) {
			h.Audit = nil
			for _, id := range ids {
				h.Audit = append(h.Audit, h.Messages[id])
			}
		}
	}
	for name, c := range map[string]struct {
		change func(*History)
		want   string
	}{
		"valid":              {func(*History) {}, ""},
		"lost delivery":      {func(h *History) { h.Deliveries = h.Deliveries[1:] }, "conservation"},
		"lost publish":       {withAudit(2, 0, 3), "conservation"},
		"repeated delivery":  {func(h *History) { h.Deliveries = append(h.Deliveries, h.Deliveries[1]) }, "uniqueness"},
		"repeated publish":   {withAudit(1, 2, 2, 0, 3), "uniqueness"},
		"repeated will":      {withAudit(1, 2, 0, 0, 3), "uniqueness"},
		"swapped deliveries": {func(h *History) { slices.Reverse(h.Deliveries) }, "order"},
		"swapped publishes":  {withAudit(2, 1, 0, 3), "order"},
		"other filter":       {func(h *History) { h.Subscriptions[0].Filter = "t/b" }, "origin"},
		"raised QoS":         {func(h *History) { h.Subscriptions[0].QoS = 1 }, "origin"},
		"invented session":   {func(h *History) { h.Connections[3].Present = true }, "session"},
		"lost session":       {func(h *History) { h.Connections[2].Present, h.Deliveries = false, nil }, "session"},
		"leftover queue":     {func(h *History) { h.Stored = []int{0, 1} }, "session"},
		"two owners":         {func(h *History) { h.Connections[0].Closed = 20 * second }, "owner"},
		"lost will":          {withAudit(1, 2, 3), "will"},
		"late will":          {withAudit(1, 2, 3, 0), "will"},
		"withdrawn will":     {func(h *History) { h.Connections[1].Disconnected = true }, "will"},
		"stale retained":     {func(h *History) { h.Reads[0].ByTopic["t/a"] = h.Messages[1] }, "retained"},
		"lost retained":      {func(h *History) { clear(h.Reads[0].ByTopic) }, "retained"},
		"closed":             {func(h *History) { h.Connections[3].Failure = "EOF" }, "progress"},
		"closed in a fault": {func(h *History) {
			h.Connections[3].Failure, h.Faults = "EOF", []timeline.Span{{From: 9 * second, To: 11 * second}}
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := validHistory()
			c.change(h)
			got := Check(h)
			if (len(got) == 0) != (c.want == "") || slices.ContainsFunc(got, func(v Violation) bool { return v.Property != c.want }) {
				t.Errorf("got the violations %v, want %q", got, c.want)
			}
		})
	}
}
