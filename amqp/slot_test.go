package amqp_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp"
	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
)

// blockCalls blocks the broker's calls of one kind until unblock is called. Each blocked call signals
// entered.
func blockCalls(b *frontendtest.Broker, call string) (entered <-chan struct{}, unblock func()) {
	arrivals, released := make(chan struct{}, 16), make(chan struct{})
	b.BeforeCall = func(ctx context.Context, c string) error {
		if c != call {
			return nil
		}
		arrivals <- struct{}{}
		select {
		case <-released:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return arrivals, func() { close(released) }
}

func TestAsyncMethodBlocksOnlyItsChannel(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	entered, unblock := blockCalls(b, "change")
	c.Send(1, &wire.QueueDeclare{Queue: "q"})
	<-entered
	for n := range 100 { // these wait in the backlog until the declare finishes
		publish(c, "q", fmt.Sprint(n))
	}
	c.Send(1, &wire.BasicConsume{Queue: "q", NoAck: true})
	c.ExpectNothing(2)
	unblock()
	amqptest.Expect[wire.QueueDeclareOk](c)
	amqptest.Expect[wire.BasicConsumeOk](c)
	for n := range 100 {
		if _, got := amqptest.ExpectContent[wire.BasicDeliver](c); got.Body != fmt.Sprint(n) {
			t.Fatalf("body = %q, want %d", got.Body, n)
		}
	}
}

// A postponed publish does not delay settlements on other channels, and keeps its order among the publishes.
func TestPostponedPublishBlocksOnlyItsChannel(t *testing.T) {
	b := frontendtest.New()
	b.PostponePublishes = true
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	c.Declare(1, "q")
	publish(c, "q", "0")
	publish(c, "q", "1")
	testwait.For(t, "two messages to be enqueued", func() bool { return b.Ready("q") == 2 })
	c.Send(2, &wire.BasicQos{PrefetchCount: 1})
	amqptest.Expect[wire.BasicQosOk](c)
	c.Send(2, &wire.BasicConsume{Queue: "q"})
	amqptest.Expect[wire.BasicConsumeOk](c)
	d, _ := amqptest.ExpectContent[wire.BasicDeliver](c)
	entered, unblock := blockCalls(b, "publish")
	for n := range 3 {
		publish(c, "q", fmt.Sprint(n+2))
	}
	<-entered
	c.Send(2, &wire.BasicAck{DeliveryTag: d.DeliveryTag})
	for n := range 4 {
		d, got := amqptest.ExpectContent[wire.BasicDeliver](c)
		if got.Body != fmt.Sprint(n+1) {
			t.Fatalf("body = %q, want %d", got.Body, n+1)
		}
		if n == 0 {
			unblock()
		}
		c.Send(2, &wire.BasicAck{DeliveryTag: d.DeliveryTag})
	}
}

// For a publisher without confirms, a clean close is the only evidence that its messages arrived.
func TestPublishesBeforeCloseAreRouted(t *testing.T) {
	for name, closeConn := range map[string]func(b *frontendtest.Broker, c *amqptest.Client, stop func()){
		"channel.close": func(_ *frontendtest.Broker, c *amqptest.Client, _ func()) {
			c.Send(1, &wire.ChannelClose{ReplyCode: 200})
		},
		"connection.close": func(_ *frontendtest.Broker, c *amqptest.Client, _ func()) {
			c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		},
		"socket closed":   func(_ *frontendtest.Broker, c *amqptest.Client, _ func()) { c.Conn.Close() },
		"invalid frame":   func(_ *frontendtest.Broker, c *amqptest.Client, _ func()) { c.Write([]byte("HELP ME\r\n")) },
		"server shutdown": func(_ *frontendtest.Broker, _ *amqptest.Client, stop func()) { stop() },
		"vhost deleted": func(b *frontendtest.Broker, _ *amqptest.Client, _ func()) {
			b.ForceCloseAll(mq.Errorf(mq.ConnectionForced, "vhost '/' is deleted"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				b := frontendtest.New()
				b.PostponePublishes = true
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				server, client := net.Pipe()
				go frontend.New(b, frontend.Config{}, slog.New(slog.DiscardHandler)).ServeConn(ctx, server, amqp.New(func() amqp.Config { return amqp.Config{} }))
				c := amqptest.NewClient(t, client).Open(1)
				c.Declare(1, "q")
				_, unblock := blockCalls(b, "publish")
				for n := range 5 {
					publish(c, "q", fmt.Sprint(n))
				}
				synctest.Wait() // the server has read all publishes
				closeConn(b, c, stop)
				synctest.Wait()
				unblock()
				synctest.Wait()
				if n := b.Ready("q"); n != 5 {
					t.Errorf("%d of 5 messages are in the queue", n)
				}
			})
		})
	}
}

func TestCloseReportsUnroutedPublishes(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		b.PostponePublishes = true
		c := amqptest.Pipe(t, b, amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}}).Open(1)
		blockCalls(b, "publish")
		publish(c, "q", "1")
		publish(c, "q", "2")
		start := time.Now()
		c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		time.Sleep(29 * time.Second)
		c.ExpectClose(0, mq.ConnectionForced)
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("closed after %v, want 30 s", took)
		}
	})
}

// The server stops reading the socket while a busy channel's backlog is full.
func TestBacklogIsBounded(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
		entered, unblock := blockCalls(b, "change")
		c.Send(1, &wire.QueueDeclare{Queue: "q"})
		<-entered
		body := strings.Repeat("x", 100_000)
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			for range 200 { // 20 MB
				publish(c, "q", body)
			}
		}()
		synctest.Wait()
		select {
		case <-sent:
			t.Error("server read 20 MB for a blocked channel")
		default:
		}
		unblock()
		amqptest.Expect[wire.QueueDeclareOk](c)
		<-sent
		testwait.For(t, "all messages to be enqueued", func() bool { return b.Ready("q") == 200 })
	})
}

func TestSlowTimeoutClosesChannel(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{Frontend: frontend.Config{SlowTimeout: 20 * time.Millisecond}}).Open(2)
		blockCalls(b, "consume")
		c.Declare(1, "q")
		c.Send(1, &wire.BasicConsume{Queue: "q"})
		closed := c.ExpectClose(1, mq.InternalError)
		if closed.ReplyText != "INTERNAL_ERROR - operation basic.consume did not complete within 20ms" || closed.MethodID != 20 {
			t.Errorf("close = %+v, want a timeout of basic.consume", closed)
		}
		c.ExpectNothing(2)
	})
}

func TestAsyncMethodPanicClosesOnlyItsConnection(t *testing.T) {
	b := frontendtest.New()
	b.BeforeCall = func(_ context.Context, call string) error {
		if call == "get" {
			panic("asked for")
		}
		return nil
	}
	s := amqptest.Serve(t, b, amqptest.Config{})
	c, other := s.Dial(t).Open(1), s.Dial(t).Open(1)
	c.Declare(1, "q")
	c.Send(1, &wire.BasicGet{Queue: "q"})
	c.ExpectClose(0, mq.InternalError)
	c.Send(0, &wire.ConnectionCloseOk{})
	c.ExpectEOF()
	other.ExpectNothing(1)
	testwait.For(t, "the failed connection's session to end", func() bool { return b.Sessions() == 1 })
}

func TestDisconnectCancelsAsyncMethods(t *testing.T) {
	b := frontendtest.New()
	s := amqptest.Serve(t, b, amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Millisecond}})
	c := s.Dial(t).Open(1)
	entered, _ := blockCalls(b, "change")
	c.Send(1, &wire.QueueDeclare{Queue: "q"})
	<-entered
	c.Conn.Close()
	testwait.For(t, "the connection to end", func() bool { return s.Stats().Connections == 0 })
}

// The server stops reading from a client that does not read its responses.
func TestUnreadRepliesAreBounded(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
		body := strings.Repeat("x", 10_000)
		writeBlocked := make(chan struct{})
		go func() {
			defer close(writeBlocked)
			m := wire.BasicPublish{RoutingKey: []byte("nowhere"), Mandatory: true}
			frames := wire.AppendMethod(nil, 1, &m)
			frames = wire.AppendHeader(frames, 1, 60, uint64(len(body)), nil)
			frames = wire.AppendBody(frames, 1, []byte(body), 0)
			for range 10_000 { // 100 MB to be returned
				_ = c.Conn.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
				if _, err := c.Conn.Write(frames); err != nil {
					return
				}
			}
			t.Error("server queued 100 MB of returns for a client that does not read")
		}()
		<-writeBlocked
		c.Conn.Close()
		testwait.For(t, "the connection to end", func() bool { return b.Sessions() == 0 })
	})
}

func TestChannelMaxCountsOpenChannels(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{AMQP: amqp.Config{ChannelMax: 2}}).Open(0)
	open := func(number uint16) {
		t.Helper()
		c.Send(number, &wire.ChannelOpen{})
		amqptest.Expect[wire.ChannelOpenOk](c)
	}
	open(65535)
	for number := range uint16(1000) { // use each channel number once
		open(number + 1)
		c.Send(number+1, &wire.ChannelClose{})
		amqptest.Expect[wire.ChannelCloseOk](c)
	}
	open(1)
	c.Send(2, &wire.ChannelOpen{})
	if closed := c.ExpectClose(0, mq.NotAllowed); closed.ReplyText != "NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)" {
		t.Errorf("reply text = %q, want the channel_max error", closed.ReplyText)
	}
}

// settleHookBroker calls onFirstSettle during the first settlement.
type settleHookBroker struct {
	*frontendtest.Broker
	onFirstSettle func()
	calls         atomic.Int64
	settledCount  atomic.Int64
}

type settleHookSession struct {
	frontend.BrokerSession
	b *settleHookBroker
}

func (b *settleHookBroker) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forceClose)
	return &settleHookSession{s, b}, err
}

func (s *settleHookSession) Settle(ctx context.Context, t mq.Settlement) error {
	s.b.settledCount.Add(int64(len(t.Held)))
	if s.b.calls.Add(1) == 1 {
		s.b.onFirstSettle()
	}
	return s.BrokerSession.Settle(ctx, t)
}

// A postponed publish continues on another goroutine, which also handles the acks that follow it.
func TestAcksAroundPostponedPublishSettledOnce(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := &settleHookBroker{Broker: frontendtest.New()}
		c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
		c.Declare(1, "q")
		publish(c, "q", "1")
		publish(c, "q", "2")
		c.Send(1, &wire.BasicConsume{Queue: "q"})
		amqptest.Expect[wire.BasicConsumeOk](c)
		amqptest.ExpectContent[wire.BasicDeliver](c)
		amqptest.ExpectContent[wire.BasicDeliver](c)
		b.PostponePublishes = true
		_, unblock := blockCalls(b.Broker, "publish")
		b.onFirstSettle = func() {
			unblock()
			time.Sleep(time.Second)
		}
		burst := wire.AppendMethod(nil, 1, &wire.BasicAck{DeliveryTag: 1})
		burst = wire.AppendMethod(burst, 1, &wire.BasicPublish{RoutingKey: []byte("nowhere")})
		burst = wire.AppendHeader(burst, 1, 60, 0, []byte{0, 0})
		c.Write(wire.AppendMethod(burst, 1, &wire.BasicAck{DeliveryTag: 2}))
		c.Send(1, &wire.ChannelClose{ReplyCode: 200})
		amqptest.Expect[wire.ChannelCloseOk](c)
		if got := b.settledCount.Load(); got != 2 {
			t.Errorf("settled = %d, want 2", got)
		}
	})
}
