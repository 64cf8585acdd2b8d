package mqtt

import (
	"sync"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// reservePacket blocks until memory is reserved for the next packet and for the message that is copied from it.
func (c *connection) reservePacket(packetBytes int) (err error) {
	var awaitsAck bool
	head := func() mq.Publish {
		p := c.packets.PeekPublish(frontend.ReserveAbove)
		if p == nil {
			return mq.Publish{}
		}
		awaitsAck = p.QoS > 0
		return c.messageHead(p)
	}

	var stopPings func()
	beforeWait := func() {
		c.flush()
		c.packets.Shrink()

		// At QoS 0 the client may have closed its socket, and output would destroy the message in it.
		if awaitsAck && c.pingInterval > 0 && stopPings == nil {
			stopPings = c.answerUnreadPings()
		}
	}

	c.reservation, err = c.conn.ReserveRoutedInput(2*int64(packetBytes), beforeWait, head)
	if stopPings != nil {
		stopPings()
	}
	return err
}

// messageHead converts a PUBLISH without its payload. It leaves errors to handlePublish, which repeats these steps.
func (c *connection) messageHead(p *wire.Publish) mq.Publish {
	m := core.Message{QoS: p.QoS, Retain: p.Retain}
	if c.readMessage(&m, p) != nil {
		return mq.Publish{}
	}
	if c.namesPublisher() {
		m.Publisher = c.clientID
	}

	content, err := c.encodeMessage(&m, false)
	if err != nil {
		return mq.Publish{}
	}
	return m.Publish(content)
}

// answerUnreadPings sends a PINGRESP twice in each keep-alive, until stop is called. The client's PINGREQ is behind the
// message that waits, and a client disconnects if it gets no response.
func (c *connection) answerUnreadPings() (stop func()) {
	stopped := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() {
		for tick := time.Tick(c.pingInterval); ; {
			select {
			case <-tick:
				c.out.send(&wire.Pingresp{})
			case <-stopped:
				return
			}
		}
	})
	return func() {
		close(stopped)
		sender.Wait()
	}
}
