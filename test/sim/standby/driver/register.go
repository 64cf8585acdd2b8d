package driver

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

// A register is the retained message of a topic, or the subscription of a persistent session to its own topic. The
// topic and the session have the register's name.
const (
	retainedPrefix     = "retained/"
	subscriptionPrefix = "device-"
	subscribed         = "subscribed"
)

// write records a change of a register, and reports whether it was confirmed.
func (d *device) write(register, value string, request func() error) bool {
	w := &model.Write{Action: d.beginAction(), Register: register, Value: value}
	d.record(func(h *model.History) { h.Writes = append(h.Writes, w) })
	if request() != nil {
		return false
	}
	d.confirm(&w.Action)
	return true
}

// retain executes a Retain step.
func (w *workload) retain(step ops.Step) {
	w.withDevice(step, "", func(d *device) {
		for i := range step.Count {
			topic := fmt.Sprint(retainedPrefix, step.Key, i)
			value := strings.Repeat(fmt.Sprintf("%d.%d;", d.id, i), step.Bytes)[:step.Bytes]
			if !d.write(topic, value, func() error { return d.send(topic, []byte(value), true) }) {
				return
			}
			time.Sleep(runner.Milliseconds(step.GapMs))
		}
	})
}

// changeSubscription executes a Subscribe or Unsubscribe step.
func (w *workload) changeSubscription(step ops.Step) {
	name := subscriptionPrefix + step.Key
	w.withDevice(step, name, func(d *device) {
		if step.Op == ops.Subscribe {
			d.write(name, subscribed, func() error { return d.subscribe(name, 1) })
			return
		}
		d.write(name, "", func() error {
			_, err := roundTrip[*wire.Unsuback](d, &wire.Unsubscribe{ID: 1, Filters: []string{name}})
			return err
		})
	})
}

// readRegisters records the value that a side has for each register that any client has written.
func (w *workload) readRegisters(side int) error {
	if !slices.Contains(w.Queues, ops.Session) {
		return nil
	}
	values := map[string]string{}
	w.history.Values = values
	for _, write := range w.history.Writes {
		name := write.Register
		if _, isRead := values[name]; isRead {
			continue
		}
		values[name] = ""
		if !strings.HasPrefix(name, subscriptionPrefix) {
			continue
		}
		probe := &wire.Publish{Topic: []byte(name), Payload: []byte(subscribed)}
		if err := w.readTopics(side, name, func(d *device) error { return d.Send(probe) }); err != nil {
			return err
		}
	}
	return w.readTopics(side, "", func(d *device) error { return d.subscribe(retainedPrefix+"#", 0) })
}

// readTopics records the messages that follow a request as the values of their topics.
func (w *workload) readTopics(side int, clientID string, request func(*device) error) error {
	d, err := w.openDevice(side, 0, clientID)
	if err != nil {
		return err
	}
	defer d.Conn.Close()
	if err := request(d); err != nil {
		return err
	}
	for {
		d.setTimeout(quietTime)
		p, err := mqtttest.Expect[*wire.Publish](d.Client)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
		w.history.Values[string(p.Topic)] = string(p.Payload)
	}
}
