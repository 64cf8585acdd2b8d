package app

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
)

const (
	reconnectDelay = 20 * time.Millisecond
	heartbeat      = time.Minute
)

// Connect logs in. The end of ctx closes the socket, and so ends every call that waits for the broker.
func (b Broker) Connect(ctx context.Context) (*amqp091.Connection, error) {
	return amqp091.DialConfig(b.URL, amqp091.Config{Heartbeat: heartbeat, Dial: func(string, string) (net.Conn, error) {
		socket, err := b.Dial(ctx)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { socket.Close() })
		if b.TLS != nil {
			return tls.Client(socket, b.TLS), nil
		}
		return socket, nil
	}})
}

// through returns the broker with another way to reach it.
func (b Broker) through(dial Dialer) Broker {
	b.Dial = dial
	return b
}

// withChannel calls work with a channel in confirm mode, on a connection of its own.
func (b Broker) withChannel(ctx context.Context, work func(*amqp091.Channel) error) error {
	conn, err := b.Connect(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	err = ch.Confirm(false)
	if err != nil {
		return err
	}
	return work(ch)
}

// session calls work on a new connection until it succeeds or the run ends.
func (r *run) session(work func(*amqp091.Channel) error) { r.sessionAt(r.broker, work) }

func (r *run) sessionAt(b Broker, work func(*amqp091.Channel) error) {
	r.keepTrying(func() error { return b.withChannel(r.limit, work) })
}

// keepTrying calls attempt until it succeeds or the run ends.
func (r *run) keepTrying(attempt func() error) {
	for r.active.Err() == nil {
		err := attempt()
		if err == nil || r.active.Err() != nil {
			return
		}
		r.recordDisturbance(err.Error())
		r.pause(reconnectDelay)
	}
}

func (r *run) pause(d time.Duration) { load.Pause(r.active, d) }
