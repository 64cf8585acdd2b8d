package mqtt

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/internal/buffer"
	"warren/mq"
	core "warren/mq/mqtt"
)

const (
	// orderTimeout is how long a packet waits for the client's earlier publishes. Ordinarily they take effect
	// first, but a blocked publisher must still be able to ping and to subscribe.
	orderTimeout = time.Second
	// idleWaitsMax is the number of waits per second up to which the reader moves to a new goroutine for each; see
	// frontend.Conn.Continue. A busier connection keeps its stack.
	idleWaitsMax = 16
	// busyReadBytesMax is the size of the largest read buffer that a connection keeps after a large packet.
	busyReadBytesMax = 128 << 10
)

// Protocol serves MQTT connections, on any number of listeners. It implements frontend.Protocol.
type Protocol struct {
	config      Config
	broker      Broker
	largeCopies chan struct{} // a semaphore; see largeCopiesMax
	connections atomic.Int64  // those past the check of Config.ConnectionsMax
	buffers     buffer.Pool   // for messages that the broker copies
	itemPool    sync.Pool     // *[]item for write queues

	vhostsByPort, vhostsByCertificate vhostMapping
}

// New returns the protocol with its settings.
func New(c Config, b Broker) *Protocol {
	p := &Protocol{config: c.withDefaults(), broker: b, largeCopies: make(chan struct{}, largeCopiesMax)}
	p.vhostsByPort.parameter, p.vhostsByCertificate.parameter = "mqtt_port_to_vhost_mapping", "mqtt_default_vhosts"
	return p
}

// Name implements frontend.Protocol.
func (*Protocol) Name() string { return "mqtt" }

// Serve implements frontend.Protocol.
func (p *Protocol) Serve(conn *frontend.Conn) {
	c := &connection{conn: conn, protocol: p, config: &p.config}
	c.packets = wire.NewReader(c, p.config.PacketBytesMaxUnauthenticated)
	accepted := false
	defer func() {
		if !accepted {
			c.release()
		}
	}()
	if accepted = c.handshake(); accepted {
		c.writer.Add(1)
		c.out.RunOnDemand((&encoder{Writer: c.out.Writer(), c: c}).encode, c.writerEnded)
		c.serve(nil)
	}
}

// connection handles the packets of one client. Unless noted otherwise, its fields belong to the reader.
type connection struct {
	// These do not change after the handshake.
	conn           *frontend.Conn
	protocol       *Protocol
	config         *Config
	session        frontend.Session
	mqttSession    Session
	channel        *frontend.Channel
	out            *writeQueue
	version        wire.Version
	clientID       string
	persistent     bool   // see core.Session.Persistent
	epoch          uint64 // see core.Session.Epoch
	receiveMaximum uint16 // the client's limit of unacknowledged deliveries
	hasExpiry      bool   // CONNECT asked for a session that outlives the connection
	hasToken       bool   // CONNECT named tokenMethod
	isBridge       bool   // see wire.Connect.IsBridge
	counted        bool   // the connection counts in Protocol.connections

	pingInterval time.Duration // see answerUnreadPings; 0 without a keep-alive

	packets       *wire.Reader
	packetType    wire.Type            // of the current packet
	reservation   frontend.Reservation // for the current packet
	needsQuickAck bool                 // the last packet gets no response
	publisher     publisher
	backlog       backlog
	subscriber    subscriber
	disconnected  bool            // the client sent DISCONNECT
	disconnect    core.Disconnect // what that packet asks for
	sessionClosed bool
	isFramingLost bool  // a packet could not be decoded
	unflushed     bool  // a packet was handled since prepareToWait
	waits         int32 // see isIdle
	waitSecond    int64

	writer     sync.WaitGroup // done when the writer has ended
	allWritten bool           // the writer's result

	closeReason     atomic.Pointer[fault] // why the server closes the connection
	refusalLogged   atomic.Bool
	readBufferBytes atomic.Int64
}

// Read reads from the socket, after sending what the reader has batched.
func (c *connection) Read(b []byte) (int, error) {
	if c.unflushed {
		c.prepareToWait()
	}
	c.readBufferBytes.Store(int64(c.packets.BufferBytes()))
	return c.conn.Read(b)
}

func (c *connection) prepareToWait() {
	c.unflushed = false
	if c.flush(); c.needsQuickAck {
		c.conn.QuickAck()
	}
}

// flush sends what the reader has batched for the broker. The reader calls it before it waits.
func (c *connection) flush() {
	c.flushSubscriber()
	c.session.Flush()
}

// serve handles packets until the connection is idle or has ended. readErr is the result of awaitPacket.
func (c *connection) serve(readErr error) {
	if readErr != nil {
		c.handleReadError(readErr)
	} else if c.readUntilIdle() {
		c.conn.Continue(c.awaitPacket)
		return
	}
	defer c.release()
	c.finish()
	c.writer.Wait()

	switch {
	case c.disconnected:
	case c.conn.Failure() != nil:
		if c.allWritten {
			c.conn.BeginLinger()
		}
		c.unflushed = false // the session is closed
		c.recordRemainingPublishes()
	case c.allWritten:
		c.conn.Linger()
	}
}

// awaitPacket is the start of a new reader goroutine. It needs little stack until the next packet begins.
func (c *connection) awaitPacket() {
	_, err := c.packets.Peek()
	c.serve(err)
}

// isIdle reports whether the reader is about to wait, and has rarely done so in the last second.
func (c *connection) isIdle() bool {
	if c.packets.Buffered() > 0 {
		return false
	}
	if second := time.Now().Unix(); second != c.waitSecond {
		c.waitSecond, c.waits = second, 0
	}
	c.waits++
	return c.waits <= idleWaitsMax
}

// readUntilIdle handles packets. It returns false if the connection must close.
func (c *connection) readUntilIdle() bool {
	defer c.conn.Recover("reader")
	for !c.conn.Closing() && !c.disconnected {
		if c.isIdle() {
			c.prepareToWait()
			return true
		}
		p, err := c.readPacket()
		if err != nil {
			c.handleReadError(err)
			return false
		}
		c.unflushed = true
		if err := c.handlePacket(p); err != nil {
			c.close(err)
		}
		c.conn.ReleaseInput(&c.reservation)
		if c.packets.BufferBytes() > busyReadBytesMax {
			c.packets.Shrink()
		}
		if c.version == wire.V5 && c.packetType == wire.TypePublish {
			c.awaitReceiveQuota()
		}
		if c.out.IsFull() {
			c.flush()
			c.out.WaitNotFull(c.conn.Context())
		}
	}
	return false
}

// readPacket returns the next packet. For a large one, it first reserves memory.
func (c *connection) readPacket() (wire.Packet, error) {
	h, err := c.packets.Peek()
	if err != nil {
		return nil, err
	}
	if c.packetType = h.Type; h.Size > frontend.ReserveAbove {
		if err := c.reservePacket(h.Size); err != nil {
			return nil, err
		}
		defer c.conn.InputArrived()
	}
	return c.packets.Next()
}

func (c *connection) handleReadError(err error) {
	_, isProtocolError := errors.AsType[*wire.Error](err)
	switch {
	case isProtocolError:
		c.isFramingLost = true
		c.close(err)
	case errors.Is(err, frontend.ErrInterrupted), errors.Is(err, context.Canceled):
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.close(wire.Errorf(wire.KeepAliveTimeout, "the client was silent for one and a half times its keep-alive"))
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		c.conn.Log.Info("client closed the connection without a DISCONNECT")
	default:
		c.conn.Log.Warn("failed to read from the client connection", "err", err)
	}
}

// handlePacket executes a packet. An error ends the connection.
func (c *connection) handlePacket(packet wire.Packet) error {
	c.needsQuickAck = false
	switch p := packet.(type) {
	case *wire.Publish:
		c.needsQuickAck = p.QoS == 0
		return c.handlePublish(p)
	case *wire.Ack:
		if p.Kind == wire.TypePubrel {
			return c.handleRelease(p.ID)
		}
		c.needsQuickAck = p.Kind != wire.TypePubrec
		return c.handleDeliveryAck(p)
	case *wire.Subscribe:
		return c.handleSubscribe(p)
	case *wire.Unsubscribe:
		c.awaitPublishes(orderTimeout)
		return c.handleUnsubscribe(p)
	case *wire.Pingreq:
		c.handlePing()
		return nil
	case *wire.Auth:
		return c.handleAuth(p)
	case *wire.Disconnect:
		return c.handleDisconnect(p)
	}
	return wire.Errorf(wire.ProtocolError, "a connected client must not send %v", packet.Type())
}

// handlePing responds to a PINGREQ. A client that pings is idle, so its buffers shrink.
func (c *connection) handlePing() {
	c.awaitPublishes(orderTimeout / 4) // the shortest keep-alive is a second
	c.out.send(&wire.Pingresp{})
	c.packets.Shrink()
	c.out.releaseAckMemory()
}

func (c *connection) handleDisconnect(p *wire.Disconnect) error {
	if seconds, ok := p.Properties.Int(wire.SessionExpiryInterval); ok {
		if seconds > 0 && !c.hasExpiry {
			return wire.Errorf(wire.ProtocolError, "DISCONNECT cannot set a Session Expiry Interval if that of CONNECT was 0")
		}
		c.disconnect.Expiry = new(c.config.limitExpiry(seconds))
	}
	c.disconnected, c.disconnect.DiscardWill = true, p.Reason == wire.NormalDisconnection
	c.mqttSession.AnnounceClose(c.disconnect)
	return nil
}

// callBroker runs a call that may wait for the cluster, with a timeout.
func (c *connection) callBroker(call func(ctx context.Context) error) error {
	c.session.Flush()
	ctx, cancel := c.conn.WithRequestTimeout(c.conn.Context())
	defer cancel()
	return call(ctx)
}

// close ends the connection because of an error; see faultOf. The first error counts. Any goroutine may call it,
// and it does not block.
func (c *connection) close(err error) {
	if c.closeReason.Load() == nil && c.closeReason.CompareAndSwap(nil, c.faultOf(err, "MQTT")) {
		f := c.closeReason.Load()
		c.conn.NoteFailure(f.cause, f.action)
		c.conn.InterruptWithTimeout()
		c.out.BeginClosing()
	}
}

// Close implements frontend.Client.
func (c *connection) Close(reason *mq.Error) { c.close(reason) }

// Buffers implements frontend.Client.
func (c *connection) Buffers() (allocated, pending int) {
	pending, busy := c.out.PendingBytes()
	if allocated = int(c.readBufferBytes.Load()); busy {
		allocated += frontend.WriteBytes
	}
	return allocated, pending
}

func (c *connection) fillChannelState(s *frontend.ChannelState) {
	c.out.Lock()
	defer c.out.Unlock()
	s.Confirm, s.Unconfirmed = c.out.acks.total > 0, len(c.out.acks.pending())
	c.subscriber.fillChannelState(s)
}

// finish ends the session and queues the last packet. The messages that the client has sent are published first,
// so that they precede its will.
func (c *connection) finish() {
	var last wire.Packet
	defer func() { c.out.finish(last) }()
	defer c.conn.Recover("finish")
	c.conn.Interrupt()
	defer context.AfterFunc(c.conn.Shutdown(), c.conn.InterruptWithTimeout)() // the Server skips an interrupted connection
	c.drainBacklog()
	if !c.disconnect.DiscardWill {
		c.awaitPublishes(c.conn.Config.CloseTimeout)
	}
	c.closeSession()
	c.awaitPublishes(c.conn.Config.CloseTimeout)
	c.conn.CloseSession()
	c.conn.SetWriteDeadline(time.Now().Add(c.conn.Config.CloseTimeout))

	f := c.closeReason.Load()
	switch {
	case f == nil:
	case !c.disconnected:
		c.conn.ReportError(f.cause, cmp.Or(f.action, c.packetType.String()), "client_id", c.clientID)
		if c.version == wire.V5 {
			last = &wire.Disconnect{Reason: f.reasonIn(wire.TypeDisconnect), Properties: f.properties()}
		}
	case f.action != "": // a tool that publishes and disconnects at once never learns of this error
		c.conn.Audit(f.cause, f.action)
	}
}

// closeSession ends the deliveries and gives up the MQTT session, if the connection still has it.
func (c *connection) closeSession() {
	if c.mqttSession != nil && !c.sessionClosed {
		c.sessionClosed = true
		defer c.mqttSession.Close(c.disconnect)
		c.closeSubscriber()
	}
}

// release frees what the connection holds, also after a failed handshake or a panic.
func (c *connection) release() {
	if c.counted {
		c.protocol.connections.Add(-1)
	}
	c.closeSession()
}

// writerEnded is called when the last packet is written, or a write has failed. After a failure, the reader still
// gets some time for the packets that have arrived.
func (c *connection) writerEnded(allWritten bool) {
	if c.allWritten = allWritten; !allWritten {
		c.out.BeginClosing()
		c.conn.LiftBacklogLimit()
		time.AfterFunc(c.conn.Config.CloseTimeout, c.conn.CloseSocket)
		c.conn.CancelWhenStalled(c.conn.Config.SlowTimeout) // the reader may be waiting for the backlog
	}
	c.writer.Done()
}
