package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	dialTimeout  = 3 * time.Second
	closeTimeout = time.Second
	heartbeat    = 5 * time.Second
	retryMin     = 250 * time.Millisecond
	retryMax     = 10 * time.Second
	// publishTick is the interval between batches. Batches cost the nodes less CPU than single messages.
	publishTick = 500 * time.Millisecond
)

// A service is one named connection, with a channel for each task.
type service struct {
	name  string
	tasks []task
}

// A task uses a channel until ctx ends or the channel fails.
type task func(ctx context.Context, ch channel)

// run keeps the service connected until ctx ends. After a failure it moves on to the next node.
func (s service) run(ctx context.Context, c Cluster, node int) {
	delay := retryMin
	for first := true; ctx.Err() == nil; first, node = false, node+1 {
		start := time.Now()
		if conn, err := c.dial(s.name, node); err == nil {
			s.serve(ctx, conn, !first)
		}
		if time.Since(start) > retryMax {
			delay = retryMin
		}
		sleep(ctx, delay)
		delay = min(2*delay, retryMax)
	}
}

// serve runs the tasks until one of them ends, and then closes conn.
func (s service) serve(ctx context.Context, conn *amqp.Connection, redeclare bool) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { // closing the connection also ends calls that wait for a node
		<-ctx.Done()
		disconnect(conn)
	})
	if redeclare && declareTopology(conn) != nil { // a user may have deleted a queue
		return
	}
	for _, t := range s.tasks {
		wg.Go(func() {
			defer cancel()
			if ch, err := conn.Channel(); err == nil {
				t(ctx, channel{ch, s.name})
			}
		})
	}
	<-ctx.Done()
}

func (c Cluster) dial(name string, node int) (*amqp.Connection, error) {
	properties := amqp.NewConnectionProperties()
	properties.SetClientConnectionName(name)
	return amqp.DialConfig("amqp://"+c.AMQP[node%len(c.AMQP)], amqp.Config{
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: c.User, Password: c.Password}}, Vhost: VHost,
		Properties: properties, Heartbeat: heartbeat, Dial: amqp.DefaultDial(dialTimeout),
	})
}

// disconnect closes a connection, which may have failed already.
func disconnect(conn *amqp.Connection) { _ = conn.CloseDeadline(time.Now().Add(closeTimeout)) }

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// channel is an AMQP channel of the named service.
type channel struct {
	*amqp.Channel
	service string
}

// An event is a message to publish. Its body is encoded as JSON.
type event struct {
	exchange, key string
	body          any
	headers       amqp.Table
}

// send publishes events. In confirm mode, it waits for the last confirm.
func (ch channel) send(ctx context.Context, events []event) error {
	var last *amqp.DeferredConfirmation
	for _, e := range events {
		body, err := json.Marshal(e.body)
		if err != nil {
			return err
		}
		last, err = ch.PublishWithDeferredConfirm(e.exchange, e.key, false, false, amqp.Publishing{
			ContentType: "application/json", DeliveryMode: amqp.Persistent, AppId: ch.service, Timestamp: time.Now(),
			MessageId: fmt.Sprintf("%016x", rand.Uint64()), Headers: e.headers, Body: body,
		})
		if err != nil {
			return err
		}
	}
	if last == nil {
		return nil
	}
	if confirmed, err := last.WaitContext(ctx); !confirmed {
		return errors.Join(errors.New("the publish was not confirmed"), err)
	}
	return nil
}

// publisher returns a task that publishes the events that next generates, at rate messages per second.
func publisher(rate func() float64, next func() event) task {
	return func(ctx context.Context, ch channel) {
		ticks := time.NewTicker(publishTick)
		defer ticks.Stop()
		due := 0.0
		for err := ch.Confirm(false); err == nil; {
			var batch []event
			for due += rate() * publishTick.Seconds(); due >= 1; due-- {
				batch = append(batch, next())
			}
			err = ch.send(ctx, batch)
			select {
			case <-ctx.Done():
				return
			case <-ticks.C:
			}
		}
	}
}

// An outcome is the result of handling one delivery.
type outcome struct {
	duration time.Duration
	reject   bool
	publish  []event
}

// consumer returns a task that handles a queue's messages one at a time. The task does not wait for confirms
// of the messages that it publishes, because a slow disk would then turn it into an unintended slow consumer.
func consumer(queue string, prefetch int, handle func(*amqp.Delivery) outcome) task {
	return func(ctx context.Context, ch channel) {
		if ch.Qos(prefetch, 0, false) != nil {
			return
		}
		deliveries, err := ch.Consume(queue, ch.service+"."+queue, false, false, false, false, nil)
		if err != nil {
			return
		}
		for d := range deliveries {
			o := handle(&d)
			sleep(ctx, o.duration)
			if ctx.Err() != nil || ch.send(ctx, o.publish) != nil {
				return
			}
			if o.reject {
				err = d.Reject(false)
			} else {
				err = d.Ack(false)
			}
			if err != nil {
				return
			}
		}
	}
}
