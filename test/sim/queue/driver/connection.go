package driver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"warren/amqp/wire"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	dialWait      = time.Second
	handshakeWait = 5 * time.Second
	frameMax      = wire.FrameMaxDefault
	// closeNoticeDelayMax bounds the time from the broker's decision to close a connection until the client
	// reads the close. It allows for a StopReading step, which pauses the client for up to a second.
	closeNoticeDelayMax = 1500 * time.Millisecond
)

// errRefused is returned if the broker closes a connection during the handshake.
var errRefused = errors.New("connection refused by the broker")

// protocol encodes and decodes the frames of a connection. Requests are AMQP methods in every protocol. The
// driver's mutex is held, except in handshake and readFrame.
type protocol interface {
	handshake(user, password string) error
	// readFrame waits for a frame, and returns the function that handles it.
	readFrame() (handle func() error, err error)
	send(channel uint16, m wire.Method)
	// appendMessage encodes m, which must be the message last passed to trackPublish.
	appendMessage(frames []byte, m *history.Message) []byte
	appendSettlements(frames []byte, deliveries []unsettledDelivery) []byte
}

// connection is a connection with at most one open channel.
type connection struct {
	protocol
	driver *Driver
	client *client // nil for a login probe
	record *history.Connection
	socket net.Conn
	ended  chan struct{}

	channel     *channel
	lastChannel uint16
	closing     bool           // connection.close was sent
	resumeAt    time.Time      // the client reads nothing until then
	block       *history.Block // nil unless it is blocked
}

// connect opens a connection for the client c, in the protocol of spec. If c is nil, it only tests the restricted user's login. All
// logins of that user are recorded. On failure, refused reports whether the broker rejected the login, as
// opposed to the node failing.
func (d *Driver) connect(node int, c *client, spec ops.Client, password string) (conn *connection, refused bool) {
	restricted := c == nil || c.Restricted
	user, login := d.name, new(history.Request)
	d.mu.Lock()
	if restricted {
		login = d.recordRequest(ops.Step{Op: ops.Login, Password: password}, nil)
	} else {
		user, password = adminUser, adminPassword
	}
	d.mu.Unlock()
	conn = &connection{
		driver: d, client: c, ended: make(chan struct{}),
		record: &history.Connection{Node: node, STOMP: spec.STOMP != "", AMQP10: spec.AMQP10, Restricted: restricted, End: history.Span{From: history.Never, To: history.Never}},
	}
	err := conn.dial(spec.STOMP, user, password)

	d.mu.Lock()
	defer d.mu.Unlock()
	login.To, login.Outcome = d.now(), history.Done
	if err != nil {
		login.Outcome, login.Error = history.Refused, err.Error()
		return nil, errors.Is(err, errRefused)
	}
	if c != nil {
		c.connection = conn
	}
	d.readers.Go(conn.readLoop)
	return conn, false
}

func (c *connection) dial(stompVersion, user, password string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialWait)
	defer cancel()
	switch {
	case c.record.STOMP:
		c.socket, err = c.driver.broker.DialSTOMP(ctx, c.record.Node)
		c.protocol = &stompProtocol{connection: c, version: stompVersion, reader: bufio.NewReader(c.socket)}
	case c.record.AMQP10 != "":
		c.socket, err = c.driver.broker.DialAMQP(ctx, c.record.Node)
		c.protocol = &amqp10Protocol{connection: c}
	default:
		c.socket, err = c.driver.broker.DialAMQP(ctx, c.record.Node)
		c.protocol = &amqpProtocol{connection: c, reader: wire.NewReader(c.socket, frameMax)}
	}
	if err != nil {
		return err
	}
	_ = c.socket.SetDeadline(time.Now().Add(handshakeWait)) // if this fails, so does the handshake
	if err := c.handshake(user, password); err != nil {
		c.socket.Close()
		return err
	}
	return c.socket.SetDeadline(time.Time{})
}

// write ignores errors, because the reader detects a failed socket.
func (c *connection) write(b []byte) { _, _ = c.socket.Write(b) }

func (c *connection) readLoop() {
	d := c.driver
	for {
		handle, err := c.readFrame()
		d.mu.Lock()
		if wait := time.Until(c.resumeAt); wait > 0 {
			d.mu.Unlock()
			pause(wait)
			d.mu.Lock()
		}
		if err == nil && c.isOpen() {
			err = handle()
		}
		if err != nil {
			c.end(history.Lost)
		}
		open := c.isOpen()
		d.mu.Unlock()
		if !open {
			return
		}
	}
}

func (c *connection) isOpen() bool { return c.record.End.To == history.Never }

// close performs the closing handshake.
func (c *connection) close() {
	d := c.driver
	d.mu.Lock()
	if c.isOpen() {
		c.closing, c.record.End.From = true, d.now()
		if c.channel != nil {
			c.channel.beginClose(c.record.End.From)
		}
		c.send(0, wire.ConnectionClose{ReplyCode: 200})
	}
	d.mu.Unlock()
	awaitClosed(c.ended, responseWait)
	d.mu.Lock()
	defer d.mu.Unlock()
	c.end(history.Lost)
}

// end closes the socket, unless the connection has already ended. The caller holds the driver's mutex.
func (c *connection) end(ending history.Ending) {
	if !c.isOpen() {
		return
	}
	now := c.driver.now()
	from := now
	if ending == history.Lost {
		from -= closeNoticeDelayMax
	}
	c.record.End = history.Span{From: min(c.record.End.From, from), To: now}
	if c.channel != nil {
		if links, ok := c.protocol.(*amqp10Protocol); ok {
			links.doubtReleases()
		}
		c.channel.end(ending, c.record.End.From)
	}
	if c.client != nil {
		c.client.connection = nil
	}
	c.endBlock()
	c.socket.Close()
	close(c.ended)
}

// protocolError records a frame that the broker must not send, and returns the error that ends the connection.
func (c *connection) protocolError(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	h := &c.driver.history
	h.ProtocolErrors = append(h.ProtocolErrors, fmt.Sprintf("connection at node%d: %v", c.record.Node, err))
	return err
}
