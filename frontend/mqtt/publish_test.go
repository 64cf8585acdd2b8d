package mqtt

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/internal/budget"
	"warren/mq"
	core "warren/mq/mqtt"
)

func TestAcksFollowCommitsInOrderOfArrival(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		c.send(publishTo("held", 1, 9), publishTo("held", 2, 8), publishTo("unroutable", 1, 7), publishTo("held", 1, 6))
		f.expectEvents("publish held", "publish held", "publish held")
		f.broker.decide(1, mq.Confirmed)
		f.broker.decide(2, mq.Refused)
		c.expectSilence()
		f.broker.decide(0, mq.Confirmed)
		c.expectAck(wire.TypePuback, 9, wire.Success)
		c.expectAck(wire.TypePubrec, 8, wire.Success)
		c.expectAck(wire.TypePuback, 7, wire.NoMatchingSubscribers)
		c.expectAck(wire.TypePuback, 6, wire.QuotaExceeded)
		c.ping()
	})
}

func TestUnreportableFailureClosesInItsTurn(t *testing.T) {
	for version, outcome := range map[wire.Version]mq.Outcome{wire.V311: mq.Refused, wire.V5: mq.Rejected} {
		withFixture(t, Config{}, func(f *fixture) {
			c := f.connect(version, wire.Connect{})
			c.send(publishTo("held", 1, 1), publishTo("held", 1, 2), publishTo("a", 1, 3))
			f.broker.decide(1, outcome)
			f.broker.decide(0, mq.Confirmed)
			c.expectAck(wire.TypePuback, 1, wire.Success)
			c.expectClose(wire.ServerBusy)
		})
	}
}

func TestLostQoS0MessageKeepsConnection(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		c.send(publishTo("held", 0, 0))
		f.broker.decide(0, mq.Rejected)
		if c.ping(); f.server.Stats().UnconfirmedDropped != 1 {
			f.Error("the drop was not counted")
		}
	})
}

func TestUnauthorizedPublish(t *testing.T) {
	retained := publishTo("denied", 1, 1)
	retained.Retain = true
	for _, p := range []*wire.Publish{publishTo("denied", 1, 1), retained} {
		withFixture(t, Config{}, func(f *fixture) {
			c := f.connect(wire.V5, wire.Connect{})
			c.send(p, publishTo("a", 0, 0))
			c.expectAck(wire.TypePuback, 1, wire.NotAuthorized)
			c.expectClose(wire.NotAuthorized)
			c = f.connect(wire.V311, wire.Connect{})
			c.send(p)
			c.expectEOF()
			f.expectEvents("close", "close")
		})
	}
	withFixture(t, Config{KeepUnauthorized: true}, func(f *fixture) {
		for _, explain := range []uint32{0, 1} {
			c := f.connect(wire.V5, wire.Connect{Properties: wire.Properties{}.WithInt(wire.RequestProblemInformation, explain)})
			c.send(publishTo("denied", 0, 0), retained)
			if p := c.expectAck(wire.TypePuback, 1, wire.NotAuthorized); (p.Properties != nil) != (explain == 1) {
				f.Errorf("Request Problem Information %d: properties %q", explain, p.Properties)
			}
			c.ping()
		}
		c := f.connect(wire.V311, wire.Connect{})
		c.send(retained)
		c.expectAck(wire.TypePuback, 1, wire.Success)
		c.ping()
		f.expectEvents()
	})
}

func release(id uint16) *wire.Ack { return &wire.Ack{Kind: wire.TypePubrel, ID: id} }

func TestQoS2OfTransientSessionIsPublishedOnce(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		c.send(publishTo("a", 2, 1), publishTo("a", 2, 1), release(1), release(1), publishTo("b", 2, 1))
		c.expectAck(wire.TypePubrec, 1, wire.Success)
		c.expectAck(wire.TypePubrec, 1, wire.Success)
		c.expectAck(wire.TypePubcomp, 1, wire.Success)
		c.expectAck(wire.TypePubcomp, 1, wire.PacketIdentifierNotFound)
		c.expectAck(wire.TypePubrec, 1, wire.Success)
		f.expectEvents("publish a", "publish b")
	})
}

func TestRefusalOfQoS2AppliesToDuplicateAndFreesID(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		c.send(publishTo("held", 2, 1), publishTo("held", 2, 1))
		f.broker.decide(0, mq.Refused)
		c.expectAck(wire.TypePubrec, 1, wire.QuotaExceeded)
		c.expectAck(wire.TypePubrec, 1, wire.QuotaExceeded)
		c.send(publishTo("a", 2, 1))
		f.expectEvents("publish held", "publish a")
	})
}

func TestQoS2OfPersistentSessionIsStored(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{Properties: wire.Properties{}.WithInt(wire.SessionExpiryInterval, 60)})
		c.send(publishTo("held", 2, 1))
		c.expectSilence()
		f.broker.decide(0, mq.Confirmed)
		c.expectAck(wire.TypePubrec, 1, wire.Success)
		c.send(release(1), release(2), release(3))
		c.expectSilence()
		f.expectEvents("store held", "release held", "release held", "release held")
		f.broker.decide(1, mq.Confirmed)
		f.broker.decide(2, mq.Gone)
		f.broker.decide(3, mq.Refused)
		c.expectAck(wire.TypePubcomp, 1, wire.Success)
		c.expectAck(wire.TypePubcomp, 2, wire.PacketIdentifierNotFound)
		c.expectClose(wire.QuotaExceeded)
	})
}

func TestReadingPausesBeyondReceiveMaximum(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{KeepAlive: 10})
		if n := c.sendUntilBlocked(publishTo("held", 1, 1)); n != receiveMaximum+1 {
			f.Fatalf("the server read %d messages", n)
		}
		time.Sleep(time.Minute) // the client's pings cannot arrive meanwhile
		f.broker.decide(0, mq.Confirmed)
		c.expectAck(wire.TypePuback, 1, wire.Success)
		c.ping()

		c.send(publishTo("held", 1, 1))
		f.broker.connects[0].Ended(core.TakenOver)
		c.expectClose(wire.SessionTakenOver)
	})
}

func TestUnreleasedMessagesDoNotPauseReading(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		for id := uint16(1); id <= 2*receiveMaximum; id++ {
			c.send(publishTo("a", 2, id))
			c.expectAck(wire.TypePubrec, id, wire.Success)
		}
		c.send(release(1))
		c.expectAck(wire.TypePubcomp, 1, wire.Success)
	})
}

// sendUntilBlocked returns the number of packets that the server has read when it stops reading.
func (c testClient) sendUntilBlocked(p wire.Packet) (n int) {
	c.t.Helper()
	defer c.Conn.SetWriteDeadline(time.Time{})
	for c.Conn.SetWriteDeadline(time.Now().Add(time.Second)); n < 100_000; n++ {
		if err := c.Send(p); errors.Is(err, os.ErrDeadlineExceeded) {
			break
		} else if err != nil {
			c.t.Fatal(err)
		}
	}
	return n
}

func TestUnconfirmedMessagesOfOlderClientAreBounded(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		if n := f.connect(wire.V311, wire.Connect{}).sendUntilBlocked(publishTo("held", 1, 1)); n > frontend.UncreditedBytesMax/frontend.ItemBytes+1 {
			f.Errorf("the server read %d messages", n)
		}
	})
}

func TestRetainedMessagesAreCommittedTogetherAndThenRouted(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		retain := func(topic string, qos uint8, id uint16) *wire.Publish {
			p := publishTo(topic, qos, id)
			p.Retain = true
			return p
		}
		c.send(retain("a", 1, 1))
		f.expectEvents("retain a")
		c.send(retain("b", 1, 2), retain("c", 0, 0), publishTo("d", 1, 3))
		f.expectEvents("retain a")
		f.broker.retaining[0](nil)
		f.expectEvents("retain a", "publish a", "retain b", "retain c")
		f.broker.retaining[1](core.ErrRetainedFull)
		f.broker.retaining[2](core.ErrRetainedFull)
		f.expectEvents("retain a", "publish a", "retain b", "retain c", "publish c", "publish d")
		c.expectAck(wire.TypePuback, 1, wire.Success)
		c.expectAck(wire.TypePuback, 2, wire.QuotaExceeded)
		c.expectAck(wire.TypePuback, 3, wire.Success)
	})
}

func TestAlarmDelaysOnlyPublishes(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.alarm = make(chan struct{})
		f.server.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		c := f.connect(wire.V5, wire.Connect{KeepAlive: 1})
		c.send(publishTo("a", 1, 1), publishTo("b", 0, 0))
		if c.ping(); f.server.Connections()[0].State != "blocked" {
			f.Error("the connection is not listed as blocked")
		}
		n := c.sendUntilBlocked(publishTo("c", 0, 0))
		if n > frontend.BacklogBytesMin/requestBytes {
			f.Errorf("the server read %d messages", n)
		}
		time.Sleep(time.Minute)
		f.expectEvents()
		close(f.broker.alarm)
		f.server.Unblock()
		c.expectAck(wire.TypePuback, 1, wire.Success)
		if c.ping(); len(f.broker.messages) != 2+n || f.broker.messages[1].Topic != "b" {
			f.Errorf("the broker got %q", f.broker.events)
		}
	})
}

func TestNoLocalDoesNotOvertakeBlockedPublish(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.alarm = make(chan struct{})
		f.server.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		c := f.connect(wire.V5, wire.Connect{})
		c.send(publishTo("a", 1, 1), &wire.Subscribe{ID: 2, Subscriptions: []wire.Subscription{{Filter: "a", NoLocal: true}}})
		if p := expectPacket[*wire.Suback](c); p.Reasons[0] != wire.QuotaExceeded {
			f.Errorf("SUBACK has %v", p.Reasons)
		}
		c.ping()
	})
}

func TestBacklogsOfAllPublishersAreBounded(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.alarm = make(chan struct{}) // the broker blocks, and the node has no alarm
		memory := budget.New(0)
		f.server.Configure(frontend.Config{Budget: memory})
		const publishers, payloadBytes = 20, 8 << 10
		p, accepted := publishTo("a", 0, 0), 0
		p.Payload = make([]byte, payloadBytes)
		for range publishers {
			accepted += payloadBytes * f.connect(wire.V5, wire.Connect{}).sendUntilBlocked(p)
		}
		if accepted > int(memory.Account(budget.Backlogs).Limit())+publishers*4*frontend.BacklogBytesMin {
			f.Errorf("the server has read %d bytes", accepted)
		}
		close(f.broker.alarm)
	})
}

func TestBacklogPrecedesEndOfSession(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.alarm = make(chan struct{})
		c := f.connect(wire.V311, wire.Connect{})
		c.send(publishTo("a", 0, 0))
		c.Conn.Close()
		time.Sleep(5 * time.Second)
		close(f.broker.alarm)
		f.expectEvents("publish a", "close")
	})
}

func TestInboundTopicAliases(t *testing.T) {
	aliased := func(topic string, alias uint32) *wire.Publish {
		return &wire.Publish{Topic: []byte(topic), Properties: wire.Properties{}.WithInt(wire.TopicAlias, alias)}
	}
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		c.send(aliased("a", 16), aliased("b", 1), aliased("", 16), aliased("c", 16), aliased("", 16), aliased("", 2))
		c.expectClose(wire.ProtocolError)
		f.expectEvents("publish a", "publish b", "publish a", "publish c", "publish c", "close")
		c = f.connect(wire.V5, wire.Connect{})
		c.send(aliased("a", 17))
		c.expectClose(wire.TopicAliasInvalid)
	})
}

func TestPacketSizeLimits(t *testing.T) {
	withFixture(t, Config{PacketBytesMaxUnauthenticated: 100, PacketBytesMax: 1 << 20}, func(f *fixture) {
		f.server.Configure(frontend.Config{MaxMessageBytes: 300_000})
		c, large := f.connect(wire.V5, wire.Connect{}), publishTo("a", 1, 1)
		large.Payload = bytes.Repeat([]byte("abc"), 100_000)
		c.send(large)
		if c.expectAck(wire.TypePuback, 1, wire.Success); !bytes.Equal(f.broker.messages[0].Payload, large.Payload) {
			f.Error("the payload changed")
		}
		if synctest.Wait(); f.server.BufferBytes() > 4096 {
			f.Errorf("the idle connection has %d bytes of buffers", f.server.BufferBytes())
		}
		large.Payload = append(large.Payload, 0)
		c.send(large)
		c.expectClose(wire.PacketTooLarge)

		c = f.connect(wire.V5, wire.Connect{})
		io.WriteString(c.Conn, "\x30\x80\x80\x40")
		c.expectClose(wire.PacketTooLarge)
	})
}

// FuzzConnection checks that no input after a CONNECT causes a panic, an invalid response or a leak.
func FuzzConnection(f *testing.F) {
	properties := wire.Properties{}.WithInt(wire.TopicAlias, 1).WithInt(wire.MessageExpiryInterval, 1).WithUser("k", "v").WithString(wire.ResponseTopic, "r")
	for mode := range uint8(6) {
		var input []byte
		for _, p := range []wire.Packet{
			publishTo("a", 2, 1), release(1), &wire.Publish{Topic: []byte("b"), QoS: 1, ID: 2, Properties: properties}, &wire.Pingreq{},
			&wire.Ack{Kind: wire.TypePubrec, ID: 1}, &wire.Publish{Topic: []byte("denied"), Retain: true}, &wire.Disconnect{},
		} {
			input = wire.Append(input, wire.V31+wire.Version(mode%3), p)
		}
		f.Add(mode, input)
	}
	f.Fuzz(func(t *testing.T, mode uint8, input []byte) {
		withFixture(t, Config{KeepUnauthorized: mode&1 == 0}, func(f *fixture) {
			c := f.connect(wire.V31+wire.Version(mode%3), wire.Connect{ClientID: "c", CleanStart: mode%6 < 3, KeepAlive: 1})
			go c.Conn.Write(input)
			c.Conn.SetReadDeadline(time.Time{})
			for {
				if _, err := c.Next(); err == io.EOF {
					return
				} else if err != nil {
					f.Fatal(err)
				}
			}
		})
	})
}

func TestKeepAliveAppliesDuringAlarm(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.alarm = make(chan struct{})
		f.server.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		c := f.connect(wire.V5, wire.Connect{KeepAlive: 10})
		c.send(publishTo("a", 0, 0))
		c.expectClose(wire.KeepAliveTimeout)
		f.expectEvents("close")
	})
}
