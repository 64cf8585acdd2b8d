package move

import (
	"time"

	"warren/broker/browse"
)

const (
	// stepBytes limits what a step writes, because only the next one can wait for an alarm.
	stepBytes = 2 << 20
	// alarmPollInterval is how often an order that is blocked by an alarm rechecks it.
	alarmPollInterval = 250 * time.Millisecond
)

// inSmallSteps divides the steps that next returns. Each ends with the message with which it reaches stepBytes.
func inSmallSteps(next func() ([]browse.Message, error)) func() ([]browse.Message, error) {
	var rest []browse.Message
	return func() (step []browse.Message, err error) {
		if len(rest) == 0 {
			rest, err = next()
		}

		n := 0
		for bytes := 0; n < len(rest) && bytes < stepBytes; n++ {
			bytes += rest[n].BodyBytes
		}
		step, rest = rest[:n], rest[n:]
		return step, err
	}
}

// blockingReason returns why an order must wait, or "". Only copies add to what a vhost and a disk hold.
func (m *Mover) blockingReason(o *Order) string {
	if alarm := m.queues.AnyAlarm(); alarm != "" || !o.Copy {
		return alarm
	}
	if m.queues.IsAtQuota(o.Queue.VHost) {
		return "the vhost has reached its limit max-bytes"
	}

	v := m.queues.View()
	to := v.Queue(o.Queue.VHost, o.To.Queue) // nil for an exchange, which may lead to any group
	for _, group := range v.Groups() {
		if to != nil && to.Group != group.ID {
			continue
		}
		if node := v.NodeByID(m.queues.FindCriticalDisk(group.ID)); node != nil {
			return "the disk of " + node.Name + " has no room for more messages"
		}
	}
	return ""
}

// awaitAlarms blocks while an order has a blockingReason. It returns false if the order ends first.
func (m *Mover) awaitAlarms(x *job) bool {
	ticker := time.NewTicker(alarmPollInterval)
	defer ticker.Stop()
	for {
		alarm := m.blockingReason(x.Order)
		m.mu.Lock()
		x.Waits = alarm
		m.mu.Unlock()
		if alarm == "" {
			return true
		}
		select {
		case <-ticker.C:
		case <-x.cancelled:
			return false
		case <-m.ctx.Done():
			return false
		}
	}
}
