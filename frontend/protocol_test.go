package frontend_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// lineProtocol is a minimal protocol with one command and one response per line. It has no code for lists,
// limits, alarms, draining or auditing, so the tests show that the Server provides them.
type lineProtocol struct{}

func (lineProtocol) Name() string { return "lines" }

func (lineProtocol) Serve(c *frontend.Conn) {
	l, in := &lineConn{Conn: c}, bufio.NewScanner(c)
	for in.Scan() {
		command, argument, _ := strings.Cut(in.Text(), " ")
		if err := l.handleCommand(command, argument); err != nil {
			l.send(c.ClientError(err, command).Error())
			return
		}
		l.send("ok")
	}
	if reason := l.closeReason.Load(); reason != nil {
		l.send(reason.Error())
	}
}

type lineConn struct {
	*frontend.Conn
	session     frontend.Session
	channel     *frontend.Channel
	closeReason atomic.Pointer[mq.Error]
	writeMu     sync.Mutex
}

func (l *lineConn) handleCommand(command, argument string) (err error) {
	switch command {
	case "login":
		user, password, _ := strings.Cut(argument, ":")
		return l.Login("PLAIN", user, password)
	case "transport-login":
		user, password, _ := l.TransportCredentials()
		return l.Login("PLAIN", user, password)
	case "external":
		return l.Login(frontend.External, argument, argument)
	case "open":
		if l.session, err = l.Open(argument, command); err != nil {
			return err
		}
		l.channel, err = l.OpenChannel(1, func(*frontend.ChannelState) {})
		l.Start(l, frontend.Details{Protocol: "LINES 1"})
	case "heartbeats":
		l.StartHeartbeats(frontend.Heartbeats{Timeout: time.Second})
	case "publish":
		_, err = l.channel.Publish(l.Context(), &mq.Publish{Content: append(mq.NewContent("", "q", []byte{0, 0}, 0), argument...)})
	case "consume":
		if _, err = l.session.Change(l.Context(), mq.QueueDeclare{Name: "q"}); err == nil {
			_, err = l.channel.Consume(l.Context(), argument, mq.ConsumeSpec{Queue: "q"}, l)
		}
	default:
		panic("unknown command")
	}
	return err
}

func (l *lineConn) send(line string) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	fmt.Fprintln(l, line)
}

func (l *lineConn) Close(reason *mq.Error) { l.closeReason.Store(reason) }
func (l *lineConn) Buffers() (int, int)    { return 0, 0 }
func (l *lineConn) Deliver(mq.Delivery)    {}
func (l *lineConn) Cancelled(error)        {}

// client is a test client for lineProtocol.
type client struct {
	net.Conn
	t  *testing.T
	in *bufio.Scanner
}

func newClient(t *testing.T, nc net.Conn) *client {
	t.Cleanup(func() { nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(time.Minute))
	return &client{Conn: nc, t: t, in: bufio.NewScanner(nc)}
}

func dial(t *testing.T, s *frontendtest.Server) *client {
	t.Helper()
	nc, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	return newClient(t, nc)
}

// mustRun sends commands that must succeed.
func (c *client) mustRun(commands ...string) *client {
	c.t.Helper()
	for _, command := range commands {
		fmt.Fprintln(c, command)
		c.expect("ok")
	}
	return c
}

func (c *client) loginAndOpen() *client {
	c.t.Helper()
	return c.mustRun("login guest:guest", "open /")
}

// expectFailure sends a command that must end the connection with an error.
func (c *client) expectFailure(command, prefix string) {
	c.t.Helper()
	fmt.Fprintln(c, command)
	c.expect(prefix)
	c.expectEOF()
}

func (c *client) expect(prefix string) {
	c.t.Helper()
	if !c.in.Scan() || !strings.HasPrefix(c.in.Text(), prefix) {
		c.t.Fatalf("got %q (%v), want %q", c.in.Text(), c.in.Err(), prefix)
	}
}

func (c *client) expectEOF() {
	c.t.Helper()
	if c.in.Scan() || c.in.Err() != nil {
		c.t.Fatalf("got %q (%v), want the end of the connection", c.in.Text(), c.in.Err())
	}
}

func serve(t *testing.T, c frontend.Config) (*frontendtest.Server, *frontendtest.Broker) {
	b := frontendtest.New()
	return frontendtest.Serve(t, b, c, lineProtocol{}), b
}
