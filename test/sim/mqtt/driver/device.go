package driver

import (
	"slices"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/test/sim/mqtt/model"
	"warren/test/sim/mqtt/ops"
	"warren/test/sim/runner"
)

const (
	// inFlightMax limits a device's unfinished publishes.
	inFlightMax = 20
	// subscribeID is the packet id of every SUBSCRIBE and UNSUBSCRIBE. Publishes use lower ones.
	subscribeID = 10_000
	// stallMax bounds overlapping stalls, so that a device handles a packet within the model's grace period.
	stallMax = 600 * time.Millisecond
)

// device is a client with the state of its session. Its steps run one at a time. program.mu guards its fields.
type device struct {
	ops.Device
	*program
	number int

	current      *connection               // nil while it is offline
	wantsClean   bool                      // it has discarded its session, and no broker has accepted that yet
	unfinished   []*publish                // in the order of sending
	received     map[uint16]*model.Message // the QoS 2 deliveries that await PUBREL; nil for an empty message
	stalledUntil time.Duration
}

// publish is a message with QoS 1 or 2 that awaits a response.
type publish struct {
	*model.Message
	packetID uint16
	released bool // PUBREC has arrived
}

func (d *device) run(s ops.Step) {
	switch s.Op {
	case ops.Connect:
		d.disconnect(ops.Abandon)
		d.connect(s.Node, s.CleanStart)
	case ops.Disconnect:
		d.disconnect(s.Ending)
	case ops.Mute:
		if c := d.currentConnection(); c != nil {
			c.mute(s)
		}
	case ops.Stall:
		d.mu.Lock()
		d.stalledUntil = d.Now() + min(runner.Milliseconds(s.GapMs), stallMax)
		d.mu.Unlock()
	case ops.Subscribe, ops.Unsubscribe:
		if c := d.ensureConnection(s.Node); c != nil {
			c.subscribe(s)
		}
	case ops.Impersonate:
		if c := d.ensureConnection(s.Node + 1); c != nil && c.subscribe(s) && c.record.Expiry > 0 {
			d.impersonate(s.Node)
		}
	case ops.Burst:
		if c := d.ensureConnection(s.Node); c != nil {
			c.burst(s)
		}
	case ops.Publish:
		for i := range s.Count {
			if i > 0 {
				time.Sleep(runner.Milliseconds(s.GapMs))
			}
			if c := d.ensureConnection(s.Node + i); c == nil || !c.publish(s) {
				return
			}
		}
	}
}

// ensureConnection returns the device's connection. Without one it tries two nodes, and may return nil.
func (d *device) ensureConnection(node int) *connection {
	c := d.currentConnection()
	for i := 0; c == nil && i < 2; i++ {
		c = d.connect(node+i, false)
	}
	return c
}

func (d *device) currentConnection() *connection {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.current
}

func (d *device) disconnect(how ops.Ending) {
	if c := d.currentConnection(); c != nil {
		c.disconnect(how)
	}
}

func (d *device) forgetSessionLocked() {
	d.unfinished = nil
	clear(d.received)
}

// freePacketIDLocked returns the lowest free id, so that ids are reused as early as the protocol allows.
func (d *device) freePacketIDLocked() uint16 {
	inUse := make(map[uint16]bool, len(d.unfinished))
	for _, p := range d.unfinished {
		inUse[p.packetID] = true
	}
	id := uint16(1)
	for inUse[id] {
		id++
	}
	return id
}

func (d *device) findUnfinishedLocked(id uint16) int {
	return slices.IndexFunc(d.unfinished, func(p *publish) bool { return p.packetID == id })
}

// newConnectLocked returns the CONNECT for a connection, and completes its record.
func (d *device) newConnectLocked(r *model.Connection) *wire.Connect {
	r.CleanStart, r.Expiry = d.wantsClean || d.ExpirySeconds == 0, time.Duration(d.ExpirySeconds)*time.Second
	p := newConnect(d.vhost, ops.ClientID(d.number), wire.V311)
	p.CleanStart, p.KeepAlive = r.CleanStart, uint16(keepAlive/time.Second)
	p.IsBridge, r.IsBridge = d.Bridge, d.Bridge
	if d.V5 {
		p.Version, p.Properties = wire.V5, p.Properties.WithInt(wire.SessionExpiryInterval, uint32(d.ExpirySeconds))
		if d.ReceiveMaximum > 0 {
			p.Properties = p.Properties.WithInt(wire.ReceiveMaximum, uint32(d.ReceiveMaximum))
		}
	} else if r.CleanStart {
		r.Expiry = 0
	}
	if w := d.Will; w != nil {
		r.Will = d.addMessageLocked(model.Message{Device: d.number, Topic: ops.StatusTopic(d.number), QoS: w.QoS, Retain: w.Retain, IsWill: true, Connections: []*model.Connection{r}}, 1)
		p.Will = &wire.Will{Topic: r.Will.Topic, Payload: d.payloads[r.Will.ID], QoS: w.QoS, Retain: w.Retain}
		if d.V5 {
			r.WillDelay, p.Will.Properties = time.Duration(w.DelaySeconds)*time.Second, p.Will.Properties.WithInt(wire.WillDelayInterval, uint32(w.DelaySeconds))
		}
	}
	return p
}

// newConnect returns the CONNECT of a transient session.
func newConnect(vhost, clientID string, v wire.Version) *wire.Connect {
	return &wire.Connect{Version: v, CleanStart: true, ClientID: clientID, User: vhost + ":guest", Password: "guest"}
}
