package conform

import (
	"testing"
)

func TestInvalidFrameEndRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.3").openRaw()
	f := frame(frameMethod, 1, queuePurge("q"))
	f[len(f)-1] = 0xCD
	r.write(f)
	r.wantRefusal("connection 501 0.0 FRAME_ERROR - type 1, all octets = <<0,50,0,30,0,0,1,113,0>>: {invalid_frame_end_marker,205}")
}

func TestOversizedFrameRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.3").openRaw()
	r.write(payload{frameMethod}.short(1).long(131073))
	r.wantRefusal("connection 501 0.0 FRAME_ERROR - type 1, all octets = <<>>: {frame_too_large,131073,131064}")
}

func TestUnknownFrameTypeRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.3").openRaw()
	r.write(frame(7, 1, []byte("what")))
	r.wantRefusal("connection 501 0.0 FRAME_ERROR - type 7, all octets = <<\"what\">>: unknown_frame")
}

func TestHeartbeatOnChannelRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.7").openRaw()
	r.write(frame(frameHeartbeat, 1, nil))
	r.wantRefusal("connection 505 0.0 UNEXPECTED_FRAME - type 8, all octets = <<>>")
}

func TestMethodOnUnopenedChannelRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.5.2").openRaw()
	r.sendOn(2, queuePurge("q"))
	r.wantRefusal("connection 504 50.30 CHANNEL_ERROR - expected 'channel.open'")
}

func TestDuplicateChannelOpenRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.5.2.1").openRaw()
	r.send(channelOpen())
	r.wantRefusal("connection 504 20.10 CHANNEL_ERROR - second 'channel.open' seen")
}

func TestChannelMaxEnforced(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.4.2.6.1").dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
	r.wantMethod(10, 30)
	r.sendOn(0, tuneOk(2, 131072, 0), connectionOpen("/"))
	r.wantMethod(10, 41)
	r.sendOn(1, channelOpen())
	r.wantMethod(20, 11)
	r.sendOn(2, channelOpen())
	r.wantMethod(20, 11)
	r.sendOn(3, channelOpen())
	r.wantRefusal("connection 530 0.0 NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)")
}

func TestChannelNumberMayExceedChannelMax(t *testing.T) {
	r := newFixture(t, `RabbitMQ "Channels": channel_max limits how many are open`).openRaw()
	r.sendOn(2048, channelOpen())
	r.wantMethod(20, 11)
}

func TestHeaderWithoutPublishRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.6").openRaw()
	r.write(frame(frameHeader, 1, contentHeader(60, 0, []byte{0, 0})))
	r.wantRefusal("connection 505 0.0 UNEXPECTED_FRAME - expected method frame, got non method frame instead")
}

func TestBodyWithoutPublishRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.6").openRaw()
	r.write(frame(frameBody, 1, []byte("body")))
	r.wantRefusal("connection 505 0.0 UNEXPECTED_FRAME - expected method frame, got non method frame instead")
}

func TestMethodInsteadOfHeaderRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.6").openRaw()
	r.send(basicPublish("", "q", 0), queuePurge("q"))
	r.wantRefusal("connection 505 60.40 UNEXPECTED_FRAME - expected content header for class 60, got non content header frame instead")
}

func TestMethodInsteadOfBodyRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.6").openRaw()
	r.send(basicPublish("", "q", 0))
	r.write(frame(frameHeader, 1, contentHeader(60, 4, []byte{0, 0})))
	r.send(queuePurge("q"))
	r.wantRefusal("connection 505 60.40 UNEXPECTED_FRAME - expected content body, got non content body frame instead")
}

func TestHeaderClassMismatchRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.6.1").openRaw()
	r.send(basicPublish("", "q", 0))
	r.write(frame(frameHeader, 1, contentHeader(50, 4, []byte{0, 0})))
	r.wantRefusal("connection 505 60.40 UNEXPECTED_FRAME - expected content header for class 60, got one for class 50 instead")
}

func TestBodyExceedingDeclaredSizeRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.6.2").openRaw()
	r.send(basicPublish("", "q", 0))
	r.write(frame(frameHeader, 1, contentHeader(60, 2, []byte{0, 0})))
	r.write(frame(frameBody, 1, []byte("longer")))
	r.wantRefusal("connection 501 60.40 FRAME_ERROR - content body frame exceeds remaining content size")
}

func TestMaxMessageSizeEnforced(t *testing.T) {
	c := newFixture(t, `RabbitMQ "max_message_size"`)
	r := c.openRaw()
	r.send(basicPublish("", "q", 0))
	const size = 16<<20 + 1
	r.write(frame(frameHeader, 1, contentHeader(60, size, []byte{0, 0})))
	if !onWarren() { // RabbitMQ refuses only after reading the whole body
		for remaining := size; remaining > 0; remaining -= 100_000 {
			r.write(frame(frameBody, 1, make([]byte, min(remaining, 100_000))))
		}
	}
	r.wantRefusal("channel 406 60.40 PRECONDITION_FAILED - message size 16777217 is larger than configured max size 16777216")
}

func TestUnknownMethodRefused(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §2.3.1")
	c.openRaw().sendAndWantRefusal(expectedForBroker(t, "connection 501 60.200 FRAME_ERROR - cannot decode <<>>",
		"connection 503 60.200 COMMAND_INVALID - unimplemented method 60.200", "503 COMMAND_INVALID is the specification's name for it"),
		method(60, 200))
}

func TestTruncatedMethodRefused(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.4")
	c.openRaw().sendAndWantRefusal(expectedForBroker(t, "connection 501 50.10 FRAME_ERROR - cannot decode <<0,0>>",
		"connection 502 50.10 SYNTAX_ERROR - cannot decode 'queue.declare': too short", "502 SYNTAX_ERROR is the specification's name for it"), method(50, 10).short(0))
}

func TestClosingChannelIgnoresMethods(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.5.2.5")
	r := c.openRaw()
	r.send(queueDeclare(c.name("none"), passive, nil), queueDeclare("", exclusive, nil), basicQos(0, 1, false))
	r.wantMethod(20, 40)
	r.wantNothing()
}

func TestChannelErrorLeavesOtherChannelsOpen(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.5")
	r := c.openRaw()
	r.sendOn(2, channelOpen())
	r.wantMethod(20, 11)
	r.send(queueDeclare(c.name("none"), passive, nil))
	r.wantMethod(20, 40)
	r.sendOn(2, basicQos(0, 1, false))
	equal(t, "channel of qos-ok", r.wantMethod(60, 11).channel, 2)
}

func TestContentOnUnopenedChannelRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.5.2").openRaw()
	r.write(frame(frameHeader, 2, contentHeader(60, 0, []byte{0, 0})))
	r.wantRefusal("connection 505 0.0 UNEXPECTED_FRAME - expected method frame, got non method frame instead")
}

// Frames that follow channel.close must be ignored, because one client thread may still send on a channel
// that another thread is closing.
func TestFramesAfterChannelCloseIgnored(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.5.2.5")
	r, q := c.openRaw(), c.queue("q", nil)
	frames := frame(frameMethod, 1, channelClose())
	frames = append(frames, frame(frameMethod, 1, basicAck(7, false))...)
	frames = append(frames, frame(frameMethod, 1, basicPublish("", q, 0))...)
	frames = append(frames, frame(frameHeader, 1, contentHeader(60, 4, []byte{0, 0}))...)
	frames = append(frames, frame(frameBody, 1, []byte("late"))...)
	r.write(frames)
	r.wantMethod(20, 41)
	r.wantNothing()
	r.call(channelOpen(), 20, 11)
	c.channel().wantEmpty(q)
}

func TestChannelCloseAndReopen(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.5.2.5").openRaw()
	r.call(channelClose(), 20, 41)
	r.call(channelOpen(), 20, 11)
}

func TestFlowStopIsNotImplemented(t *testing.T) {
	newFixture(t, "AMQP 0-9-1 §1.5.2.3").openRaw().sendAndWantRefusal("connection 540 20.20 NOT_IMPLEMENTED - active=false", method(20, 20).octet(0))
}

func TestFlowStartSucceeds(t *testing.T) {
	equal(t, "active", newFixture(t, "AMQP 0-9-1 §1.5.2.3").openRaw().call(method(20, 20).octet(1), 20, 21).body[0], 1)
}

func TestAccessRequestSucceeds(t *testing.T) {
	newFixture(t, "AMQP 0-8 access.request").openRaw().call(method(30, 10).str("/data").octet(0), 30, 11)
}

func TestConnectionMethodsOnAChannelAreRefused(t *testing.T) {
	newFixture(t, "AMQP 0-9-1 §4.2.3").openRaw().sendAndWantRefusal("connection 503 10.40 COMMAND_INVALID - unimplemented method", method(10, 40).str("/").str("").octet(0))
}

func TestChannelMethodsOnChannelZeroAreRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.3").openRaw()
	r.sendOn(0, queuePurge("q"))
	r.wantRefusal("connection 504 50.30 CHANNEL_ERROR - unexpected method in connection state running")
}
