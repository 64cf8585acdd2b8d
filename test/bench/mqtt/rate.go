package main

import (
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"warren/test/harness/mqtt"
)

const (
	warmUp    = 2 * time.Second
	readBytes = 64 << 10
)

// pair is a publisher and its subscriber. The backlog is bounded, so the result is a rate that both can sustain.
type pair struct {
	publisher, subscriber *client
	acks                  *bufferedSocket
	message               mqtt.Packet
	window, backlog       int64
	acknowledged          atomic.Int64
	delivered             atomic.Int64
	changed               chan struct{}
}

// bufferedSocket writes its output before each read, which may block.
type bufferedSocket struct {
	net.Conn
	output []byte
}

func (s *bufferedSocket) Read(p []byte) (int, error) {
	if len(s.output) > 0 {
		if _, err := s.Write(s.output); err != nil {
			return 0, err
		}
		s.output = s.output[:0]
	}
	return s.Conn.Read(p)
}

func (b *benchmark) measureRate() error {
	var pairs []*pair
	for i := range b.clients {
		p, err := b.newPair(i)
		if err != nil {
			return err
		}
		defer p.subscriber.endSession()
		defer p.publisher.socket.Close()
		pairs = append(pairs, p)
	}
	failed := make(chan error, 3*len(pairs))
	for _, p := range pairs {
		for _, loop := range []func() error{p.publish, p.readAcks, p.consume} {
			go func() { failed <- loop() }()
		}
	}
	var acknowledged, delivered [2]int64
	for i, period := range []time.Duration{warmUp, b.duration} {
		select {
		case err := <-failed:
			return err
		case <-time.After(period):
		}
		for _, p := range pairs {
			acknowledged[i] += p.acknowledged.Load()
			delivered[i] += p.delivered.Load()
		}
	}
	perSecond := func(counts [2]int64) float64 { return float64(counts[1]-counts[0]) / b.duration.Seconds() }
	fmt.Printf("%d publishers with a window of %d, each to a persistent session, %d bytes at QoS 1: %.0f messages/s acknowledged, %.0f delivered\n",
		len(pairs), pairs[0].window, b.size, perSecond(acknowledged), perSecond(delivered))
	return nil
}

func (b *benchmark) newPair(i int) (*pair, error) {
	socket, err := net.DialTimeout("tcp", b.addresses[len(b.addresses)-1], timeout)
	if err != nil {
		return nil, err
	}
	p := &pair{acks: &bufferedSocket{Conn: socket}, backlog: int64(b.backlog), changed: make(chan struct{}, 1)}
	p.message = mqtt.Packet{Type: mqtt.Publish, Topic: fmt.Sprint(b.name, "/", i), QoS: 1, Payload: make([]byte, b.size)}
	if p.subscriber, err = b.connect(p.acks, readBytes, mqtt.Packet{ClientID: fmt.Sprint(b.name, "s", i)}, mqtt.Filter{Text: p.message.Topic, Options: 1}); err != nil {
		return nil, err
	}
	if p.publisher, err = b.connectPublisher(fmt.Sprint("p", i)); err != nil {
		return nil, err
	}
	p.window = min(int64(b.window), p.publisher.connAck.Properties.Number(mqtt.ReceiveMaximum, 1<<16-1))
	return p, nil
}

func (p *pair) publish() error {
	var out []byte
	for sent := int64(0); ; <-p.changed {
		for out = out[:0]; sent < min(p.acknowledged.Load()+p.window, p.delivered.Load()+p.backlog); sent++ {
			p.message.ID = uint16(sent%(1<<16-1) + 1)
			out = mqtt.Append(out, mqtt.V5, p.message)
		}
		if len(out) == 0 {
			continue
		}
		if _, err := p.publisher.socket.Write(out); err != nil {
			return err
		}
	}
}

func (p *pair) readAcks() error {
	for {
		if _, err := p.publisher.ReadSuccess(); err != nil {
			return err
		}
		p.count(&p.acknowledged)
	}
}

func (p *pair) consume() error {
	for {
		delivery, err := p.subscriber.ReadSuccess()
		if err != nil {
			return err
		}
		p.acks.output = mqtt.Append(p.acks.output, mqtt.V5, mqtt.Packet{Type: mqtt.PubAck, ID: delivery.ID})
		p.count(&p.delivered)
	}
}

func (p *pair) count(counter *atomic.Int64) {
	counter.Add(1)
	select {
	case p.changed <- struct{}{}:
	default:
	}
}
