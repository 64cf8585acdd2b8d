package driver

import (
	"bytes"
	"fmt"
	"strconv"
	"time"

	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

func bodyOf(m *model.Message) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%d;", m.ID), m.Bytes)[:m.Bytes]
}

// newMessage records a publish with the queue and the properties of a step.
func (c connection) newMessage(step ops.Step) *model.Message {
	m := &model.Message{
		Action:     c.beginAction(),
		Connection: c.id,
		Queue:      step.Queue,
		Key:        step.Key,
		Priority:   step.Priority,
		Bytes:      step.Bytes,
		Due:        runner.Milliseconds(step.DueMs),
	}
	c.record(func(h *model.History) { m.ID, h.Messages = len(h.Messages), append(h.Messages, m) })
	return m
}

// recordDelivery completes and records d, and reports whether its message is intact.
func (c connection) recordDelivery(d *model.Delivery, startedAt time.Duration, messageID string, body []byte) bool {
	d.Action = c.beginAction()
	d.From, d.To = startedAt, c.Now()
	id, err := strconv.Atoi(messageID)
	c.record(func(h *model.History) {
		if err == nil && id < len(h.Messages) && bytes.Equal(body, bodyOf(h.Messages[id])) {
			d.Message, h.Deliveries = h.Messages[id], append(h.Deliveries, d)
		}
	})
	if d.Message == nil {
		c.fail(model.Origin, "%s delivered a corrupt message %q at %v", d.Queue, messageID, d.To)
	}
	return d.Message != nil
}
