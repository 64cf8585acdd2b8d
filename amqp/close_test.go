package amqp_test

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"warren/amqp"
	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/test/sim/network"
)

// Many clients report a broken connection if the server closes the socket first.
func TestServerLingersAfterCloseOk(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
		c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		amqptest.Expect[wire.ConnectionCloseOk](c)
		if n := b.Sessions(); n != 0 {
			t.Errorf("%d sessions are left", n)
		}
		start := time.Now()
		if got := c.ReadAll(); len(got) > 0 {
			t.Errorf("got %q after close-ok", got)
		}
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("server closed the socket after %v, want 30 s", took)
		}
	})
}

// Close-ok must arrive even if reading the queued output takes longer than CloseTimeout.
func TestSlowReaderReceivesCloseOk(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}}).Open(1)
		c.Declare(1, "q")
		consume(c, wire.BasicConsume{})
		const messages = 20
		for range messages {
			publish(c, "q", strings.Repeat("x", 100_000))
		}
		c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		for range messages {
			<-time.After(500 * time.Millisecond)
			amqptest.Expect[wire.BasicDeliver](c)
		}
		amqptest.Expect[wire.ConnectionCloseOk](c)
	})
}

// serveInMemory runs a server on a simulated network, on which the server's writes block while a client has
// 64 KiB unread.
func serveInMemory(t *testing.T, b frontend.Broker, c amqptest.Config) (s *amqptest.Server, connect func() *amqptest.Client) {
	const port = 5672
	host := network.New(1).Host(1)
	host.SetWindow(port, 64<<10)
	ln, err := host.Listen(t.Context(), netip.AddrPortFrom(network.Address(1), port).String())
	if err != nil {
		t.Fatal(err)
	}
	s = amqptest.Serve(t, b, c, func(tcp net.Listener) net.Listener { tcp.Close(); return ln })
	return s, func() *amqptest.Client {
		conn, err := host.Dial(t.Context(), s.Addr)
		if err != nil {
			t.Fatal(err)
		}
		return amqptest.NewClient(t, conn)
	}
}

func TestStopDoesNotWaitForSlowReader(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		s, connect := serveInMemory(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}, AMQP: amqp.Config{LingerTimeout: time.Hour}})
		c := connect().Open(1)
		c.Declare(1, "q")
		consume(c, wire.BasicConsume{})
		for range 30 { // 3 MB, more than the socket buffers hold
			publish(c, "q", strings.Repeat("x", 100_000))
		}
		c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		testwait.For(t, "the server to process the close", func() bool { return len(s.Connections()) == 0 })
		s.Stop()
	})
}

func TestStopDoesNotWaitForLingeringSocket(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{AMQP: amqp.Config{LingerTimeout: time.Hour}})
	c := s.Dial(t).Open(1)
	c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
	amqptest.Expect[wire.ConnectionCloseOk](c)
	if all := s.Connections(); len(all) != 0 {
		t.Errorf("Connections() = %+v, want none", all)
	}
	s.Stop()
	c.ExpectEOF()
}

// A client that receives connection.close may reconnect immediately and declare the same exclusive queues.
func TestSessionEndsBeforeServerClose(t *testing.T) {
	b := frontendtest.New()
	s := amqptest.Serve(t, b, amqptest.Config{})
	for _, closeConn := range []func(c *amqptest.Client){
		func(c *amqptest.Client) { c.Send(2, &wire.QueueDeclare{}) }, // a protocol error: channel 2 is not open
		func(*amqptest.Client) { b.ForceCloseAll(mq.Errorf(mq.ConnectionForced, "asked for")) },
		func(*amqptest.Client) { s.CloseConnection(s.Connections()[0].Name, "asked for") },
	} {
		c := s.Dial(t).Open(1)
		c.Send(1, &wire.QueueDeclare{Queue: "mine", Exclusive: true})
		amqptest.Expect[wire.QueueDeclareOk](c)
		closeConn(c)
		if _, got := c.Next(); b.Sessions() != 0 {
			t.Errorf("%d sessions after %T", b.Sessions(), got.Method)
		}
		c.Send(0, &wire.ConnectionCloseOk{})
		c.ExpectEOF()
	}
}

func TestDisconnectDuringBlockedPublishRequeuesUnacked(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{})
		openWithHeartbeats(c, 60)
		c.Declare(1, "q")
		publish(c, "q", "m")
		c.Send(1, &wire.BasicConsume{Queue: "q"})
		amqptest.Expect[wire.BasicConsumeOk](c)
		amqptest.ExpectContent[wire.BasicDeliver](c)
		entered, _ := blockCalls(b, "publish")
		publish(c, "q", "waits for ever")
		<-entered
		c.Conn.Close()
		<-time.After(2 * time.Minute)
		if n, sessions := b.Ready("q"), b.Sessions(); n != 1 || sessions != 0 {
			t.Errorf("ready = %d, sessions = %d, want 1 and 0", n, sessions)
		}
	})
}

// A client that is busy in a handler must still be able to read why it was closed.
func TestServerWaitsForCloseOk(t *testing.T) {
	for heartbeat, want := range map[uint16]time.Duration{0: 30 * time.Second, 5: 5 * time.Second, 600: 30 * time.Second} {
		withFakeClock(t, func(t *testing.T) {
			c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}})
			openWithHeartbeats(c, heartbeat)
			c.Send(2, &wire.QueueDeclare{})
			amqptest.Expect[wire.ConnectionClose](c)
			start := time.Now()
			if c.ReadAll(); time.Since(start) != want {
				t.Errorf("heartbeat %d: the server waited %v, want %v", heartbeat, time.Since(start), want)
			}
		})
	}
}

func TestServerWaitsBrieflyForCloseOkDuringAnAlarm(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		s, connect := serveInMemory(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}})
		c := connect().Open(1)
		s.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		s.CloseConnection(s.Connections()[0].Name, "leak")
		amqptest.Expect[wire.ConnectionClose](c)
		start := time.Now()
		c.ReadAll()
		if time.Since(start) > 2*time.Second {
			t.Errorf("the server kept the connection for %v", time.Since(start))
		}
	})
}

func TestCrossingClosesAreAnswered(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(1)
		c.Send(2, &wire.QueueDeclare{})
		amqptest.Expect[wire.ConnectionClose](c)
		c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		amqptest.Expect[wire.ConnectionCloseOk](c)
	})
}
