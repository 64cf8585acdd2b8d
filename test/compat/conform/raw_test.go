package conform

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rawClient is a frame-level AMQP client, for sending and observing frames that client libraries do not
// expose.
type rawClient struct {
	c  *fixture
	nc net.Conn
	in *bufio.Reader
}

type receivedFrame struct {
	kind    uint8
	channel uint16
	class   uint16 // method frames only
	method  uint16 // method frames only
	body    []byte // the payload, or a method's arguments
}

func (f receivedFrame) String() string {
	switch {
	case f.isClose():
		return f.formatClose()
	case f.kind == frameMethod:
		return fmt.Sprintf("method %d.%d on channel %d", f.class, f.method, f.channel)
	}
	return fmt.Sprintf("frame of type %d on channel %d", f.kind, f.channel)
}

func (f receivedFrame) is(class, method uint16) bool {
	return f.kind == frameMethod && f.class == class && f.method == method
}

func (f receivedFrame) isClose() bool { return f.is(10, 50) || f.is(20, 40) }

// formatClose formats a close method as "channel 404 50.10 NOT_FOUND - ...": the scope, reply code, failing
// method and reply text.
func (f receivedFrame) formatClose() string {
	scope := "channel"
	if f.class == 10 {
		scope = "connection"
	}
	code := binary.BigEndian.Uint16(f.body)
	text, rest := shortString(f.body[2:])
	return fmt.Sprintf("%s %d %d.%d %s", scope, code, binary.BigEndian.Uint16(rest), binary.BigEndian.Uint16(rest[2:]), text)
}

// shortString splits a short string from what follows it.
func shortString(b []byte) (string, []byte) {
	end := 1 + int(b[0])
	return string(b[1:end]), b[end:]
}

// dialRaw connects without starting the handshake.
func (c *fixture) dialRaw() *rawClient {
	c.Helper()
	uri, err := amqp.ParseURI(c.nextAddress())
	c.must(err)
	nc, err := net.Dial("tcp", net.JoinHostPort(uri.Host, fmt.Sprint(uri.Port)))
	c.must(err)
	c.Cleanup(func() { nc.Close() })
	return &rawClient{c: c, nc: nc, in: bufio.NewReader(nc)}
}

// openRaw returns a raw client with channel 1 open.
func (c *fixture) openRaw() *rawClient {
	c.Helper()
	return c.openRawWithCapabilities(allCapabilities())
}

// openRawWithCapabilities is like openRaw, with the given client capabilities.
func (c *fixture) openRawWithCapabilities(capabilities amqp.Table) *rawClient {
	c.Helper()
	r := c.dialRaw()
	r.handshake(capabilities)
	r.call(channelOpen(), 20, 11)
	return r
}

func allCapabilities() amqp.Table {
	return amqp.Table{"consumer_cancel_notify": true, "authentication_failure_close": true, "basic.nack": true,
		"connection.blocked": true, "publisher_confirms": true}
}

// handshake takes the connection from the protocol header to open-ok.
func (r *rawClient) handshake(capabilities amqp.Table) {
	r.c.Helper()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), capabilities))
	r.wantMethod(10, 30)
	r.sendOn(0, tuneOk(2047, 131072, 0), connectionOpen("/"))
	r.wantMethod(10, 41)
}

// sendProtocolHeader sends the protocol header and reads connection.start.
func (r *rawClient) sendProtocolHeader() receivedFrame {
	r.c.Helper()
	r.write([]byte("AMQP\x00\x00\x09\x01"))
	return r.wantMethod(10, 10)
}

func (r *rawClient) plainResponse() string {
	uri, err := amqp.ParseURI(addresses()[0])
	r.c.must(err)
	return "\x00" + uri.Username + "\x00" + uri.Password
}

func (r *rawClient) startOk(mechanism, response string, capabilities amqp.Table) payload {
	return method(10, 11).table(amqp.Table{"capabilities": capabilities}).str(mechanism).longstr(response).str("en_US")
}

func tuneOk(channels uint16, frameMax uint32, heartbeat uint16) payload {
	return method(10, 31).short(channels).long(frameMax).short(heartbeat)
}

func connectionOpen(vhost string) payload { return method(10, 40).str(vhost).str("").octet(0) }

func (r *rawClient) write(b []byte) {
	r.c.Helper()
	if _, err := r.nc.Write(b); err != nil {
		r.c.Fatalf("write: %v", err)
	}
}

// send sends methods on channel 1.
func (r *rawClient) send(methods ...payload) {
	r.c.Helper()
	r.sendOn(1, methods...)
}

func (r *rawClient) sendOn(channel uint16, methods ...payload) {
	r.c.Helper()
	var all []byte
	for _, m := range methods {
		all = append(all, frame(frameMethod, channel, m)...)
	}
	r.write(all)
}

// publish sends a whole message on channel 1.
func (r *rawClient) publish(exchange, key string, flags uint8, p amqp.Publishing) {
	r.c.Helper()
	b := frame(frameMethod, 1, basicPublish(exchange, key, flags))
	b = append(b, frame(frameHeader, 1, contentHeader(60, uint64(len(p.Body)), properties(p)))...)
	if len(p.Body) > 0 {
		b = append(b, frame(frameBody, 1, p.Body)...)
	}
	r.write(b)
}

// read returns the next frame that is not a heartbeat.
func (r *rawClient) read() (receivedFrame, error) {
	for {
		var head [7]byte
		_ = r.nc.SetReadDeadline(time.Now().Add(waitTimeout)) // the read reports any error
		if _, err := io.ReadFull(r.in, head[:]); err != nil {
			return receivedFrame{}, err
		}
		body := make([]byte, binary.BigEndian.Uint32(head[3:])+1)
		if _, err := io.ReadFull(r.in, body); err != nil {
			return receivedFrame{}, err
		}
		f := receivedFrame{kind: head[0], channel: binary.BigEndian.Uint16(head[1:]), body: body[:len(body)-1]}
		if f.kind == frameMethod {
			f.class, f.method = binary.BigEndian.Uint16(f.body), binary.BigEndian.Uint16(f.body[2:])
			f.body = f.body[4:]
		}
		if f.kind != frameHeartbeat {
			return f, nil
		}
	}
}

// next returns the next frame, and fails the test on an error.
func (r *rawClient) next() receivedFrame {
	r.c.Helper()
	f, err := r.read()
	if err != nil {
		r.c.Fatalf("read: %v", err)
	}
	return f
}

// wantMethod returns the next frame, which must be the given method.
func (r *rawClient) wantMethod(class, method uint16) receivedFrame {
	r.c.Helper()
	f := r.next()
	if !f.is(class, method) {
		r.c.Fatalf("got %v, want method %d.%d", f, class, method)
	}
	return f
}

// call sends a method on channel 1 and expects the given response.
func (r *rawClient) call(m payload, class, method uint16) receivedFrame {
	r.c.Helper()
	r.send(m)
	return r.wantMethod(class, method)
}

// readContent reads a content header and body, and returns the body.
func (r *rawClient) readContent() string {
	r.c.Helper()
	head := r.next()
	if head.kind != frameHeader {
		r.c.Fatalf("got %v, want a content header", head)
	}
	var body strings.Builder
	for size := binary.BigEndian.Uint64(head.body[4:]); uint64(body.Len()) < size; {
		body.Write(r.next().body)
	}
	return body.String()
}

// socketClosed is the result of readRefusal if the broker disconnects without a close method.
const socketClosed = "the socket is closed without a word"

// readRefusal skips frames until the broker closes the channel or connection, and acknowledges the close. It
// then checks that a closed channel can be reopened, or that a closed connection's socket is closed.
func (r *rawClient) readRefusal() string {
	r.c.Helper()
	for {
		f, err := r.read()
		switch {
		case errors.Is(err, io.EOF) || isReset(err):
			return socketClosed
		case err != nil:
			r.c.Fatalf("wait for a close: %v", err)
		case f.is(20, 40):
			r.sendOn(f.channel, method(20, 41))
			r.sendOn(f.channel, channelOpen())
			if reply := r.next(); !reply.is(20, 11) || reply.channel != f.channel {
				r.c.Errorf("reopen channel %d: got %v, want channel.open-ok", f.channel, reply)
			}
			return f.formatClose()
		case f.is(10, 50):
			r.sendOn(0, method(10, 51))
			r.wantSocketClosed()
			return f.formatClose()
		}
	}
}

func (r *rawClient) wantSocketClosed() {
	r.c.Helper()
	if f, err := r.read(); err == nil || !errors.Is(err, io.EOF) && !isReset(err) {
		r.c.Errorf("got %v, %v, want the socket to be closed", f, err)
	}
}

func isReset(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && !op.Timeout()
}

// wantNothing checks that no frame arrives within quietTime.
func (r *rawClient) wantNothing() {
	r.c.Helper()
	_ = r.nc.SetReadDeadline(time.Now().Add(quietTime)) // the read reports any error
	if b, err := r.in.Peek(8); err == nil || !isTimeout(err) {
		r.c.Errorf("got %x, %v, want nothing", b, err)
	}
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

// sendAndWantRefusal sends methods on channel 1 and checks the resulting close. "ID" in want stands for the
// test's name suffix.
func (r *rawClient) sendAndWantRefusal(want string, methods ...payload) {
	r.c.Helper()
	r.send(methods...)
	r.wantRefusal(want)
}

func (r *rawClient) wantRefusal(want string) {
	r.c.Helper()
	got := strings.ReplaceAll(r.readRefusal(), r.c.id, "ID")
	if got != want {
		r.c.Errorf("refused with\n got  %s\n want %s", cmp.Or(got, "nothing"), want)
	}
}
