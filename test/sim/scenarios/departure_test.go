package scenarios

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/v10/v10test"
	v10wire "warren/amqp/v10/wire"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/mqtt/mqtttest"
	mqttwire "warren/frontend/mqtt/wire"
	streamwire "warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/chunk"
	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/linktest"
)

// noticeTime is how long a node may take to release a client that has hung up.
const noticeTime = 4 * time.Second

// longAlarm outlasts every timeout of a connection.
const longAlarm = 5 * frontend.OrphanTimeout

// departureFixture is a node with the queue "jobs", and clients without heartbeats.
type departureFixture struct{ *fixture }

func simulateDepartures(t *testing.T, test func(departureFixture)) {
	simulate(t, 1, func(f *fixture) {
		f.DeclareQueue("jobs", nil)
		f.Bind("jobs", "jobs", "amq.topic")
		test(departureFixture{f})
	}, func(cfg *settings.Config) {
		cfg.MQTT.Listen, cfg.STOMP.Listen, cfg.Stream.Listen = openPort(cfg, mqttPort), openPort(cfg, 61613), openPort(cfg, streamPort)
	})
}

func (f departureFixture) setAlarm(raised bool) {
	_, ok := f.ctl("set_disk_free_limit", map[bool]string{true: "1000000GB", false: "1"}[raised])
	checkEqual(f.t, "the command has succeeded", ok, true)
	<-time.After(2 * time.Second)
}

func (f departureFixture) connectAMQP() *amqptest.Client {
	return amqptest.NewClient(f.t, must(f.dialPort(1, 5672))).Open(1)
}

// expectReleased also notices a connection that is closing, because its channel is still listed.
func (f departureFixture) expectReleased() {
	f.t.Helper()
	var channels []any
	check(f.t, json.Unmarshal(f.mustRequest("GET", "channels", ""), &channels))
	checkEqual(f.t, "channels", len(channels), 0)
}

func (f departureFixture) expectDropped(count int) {
	f.t.Helper()
	_, text := f.request(1, "GET", "/metrics", "")
	_, rest, _ := strings.Cut(string(text), "\nwarren_unconfirmed_publishes_dropped_total ")
	value, _, _ := strings.Cut(rest, "\n")
	checkEqual(f.t, "dropped publishes", value, fmt.Sprint(count))
}

func publishJob(c *amqptest.Client, body string) {
	c.Publish(1, wire.BasicPublish{RoutingKey: []byte("jobs")}, basic.Properties{}, body)
}

// jobPublishers connect, and return their socket and a function that publishes without a confirm.
var jobPublishers = map[string]func(departureFixture) (net.Conn, func(body string)){
	"AMQP 0-9-1": func(f departureFixture) (net.Conn, func(string)) {
		c := f.connectAMQP()
		return c.Conn, func(body string) { publishJob(c, body) }
	},
	"AMQP 1.0": func(f departureFixture) (net.Conn, func(string)) {
		socket := must(f.dialPort(1, 5672))
		s := v10test.Begin(f.t, socket)
		transfer := v10wire.Transfer{Handle: s.AttachSender("/queues/jobs"), Settled: true}
		return socket, func(body string) { s.Transfer(transfer, v10test.Data([]byte(body))) }
	},
	"MQTT": func(f departureFixture) (net.Conn, func(string)) {
		socket := must(f.dialPort(1, mqttPort))
		c := mqtttest.New(socket, mqttwire.V5)
		must(c.Connect(&mqttwire.Connect{Version: mqttwire.V5, CleanStart: true, HasUser: true, HasPassword: true, User: "guest", Password: "guest"}))
		return socket, func(body string) { check(f.t, c.Send(message("jobs", body, 0))) }
	},
	"STOMP": func(f departureFixture) (net.Conn, func(string)) {
		socket := must(f.dialPort(1, 61613))
		fmt.Fprint(socket, "CONNECT\nlogin:guest\npasscode:guest\n\n\x00")
		must(bufio.NewReader(socket).ReadString(0))
		return socket, func(body string) { fmt.Fprintf(socket, "SEND\ndestination:/amq/queue/jobs\n\n%s\x00", body) }
	},
}

// forEachDeparture runs a test after a blocked publisher of each protocol has hung up, and has been released.
func forEachDeparture(t *testing.T, test func(f departureFixture, bodies []string)) {
	bodies := append(linktest.Numbered(100), strings.Repeat("x", 2*frontend.ReserveAbove))
	for protocol, connect := range jobPublishers {
		t.Run(protocol, func(t *testing.T) {
			simulateDepartures(t, func(f departureFixture) {
				socket, publish := connect(f)
				f.setAlarm(true)
				for _, body := range bodies {
					publish(body)
				}
				<-time.After(5 * time.Second)
				socket.Close()
				<-time.After(noticeTime)
				f.expectReleased()
				test(f, bodies)
			})
		})
	}
}

func TestMessagesOfDepartedPublisherOutlastAlarm(t *testing.T) {
	forEachDeparture(t, func(f departureFixture, bodies []string) {
		<-time.After(longAlarm)
		checkEqual(f.t, "messages during the alarm", f.Ready("jobs"), 0)
		f.setAlarm(false)
		checkEqual(f.t, "messages", linktest.Bodies(f.Drain("jobs", len(bodies))), bodies)
		f.expectDropped(0)
	})
}

func TestMessagesOfDepartedPublisherAreCountedWhenDropped(t *testing.T) {
	forEachDeparture(t, func(f departureFixture, bodies []string) {
		f.mustRequest("PUT", "permissions/%2F/guest", `{"configure":".*","write":"","read":".*"}`)
		f.setAlarm(false)
		f.expectDropped(len(bodies))
	})
}

func TestMessagesOfDepartedPublisherOutlastStop(t *testing.T) {
	forEachDeparture(t, func(f departureFixture, bodies []string) {
		f.Inject(fault.Fault{Kind: fault.Restart, Lasts: time.Second})
		check(f.t, f.Heal())
		checkEqual(f.t, "messages", linktest.Bodies(f.Drain("jobs", len(bodies))), bodies)
	})
}

func (f departureFixture) connectMQTT(will *mqttwire.Will) (net.Conn, *mqtttest.Client) {
	socket := must(f.dialPort(1, mqttPort))
	c := mqtttest.New(socket, mqttwire.V5)
	must(c.Connect(&mqttwire.Connect{Version: mqttwire.V5, CleanStart: true, HasUser: true, HasPassword: true, User: "guest", Password: "guest", Will: will}))
	return socket, c
}

// unusualDepartures publish the messages "1" and "2" during an alarm, in ways that tie them to their connection.
var unusualDepartures = map[string]func(departureFixture){
	"requests between them": func(f departureFixture) {
		c := f.connectAMQP()
		publishJob(c, "1")
		amqptest.Expect[wire.ConnectionBlocked](c)
		c.Send(1, &wire.QueueBind{Queue: "jobs", Exchange: "amq.fanout", NoWait: true})
		c.Write(wire.AppendAck(nil, 1, 0, true))
		c.Publish(1, wire.BasicPublish{Exchange: []byte("amq.fanout")}, basic.Properties{}, "2")
		c.Conn.Close()
		<-time.After(frontend.OrphanTimeout + noticeTime)
		f.expectReleased()
	},
	"STOMP transaction": func(f departureFixture) {
		socket, publish := jobPublishers["STOMP"](f)
		publish("1")
		fmt.Fprint(socket, "BEGIN\ntransaction:t\n\n\x00SEND\ndestination:/amq/queue/jobs\ntransaction:t\n\n2\x00COMMIT\ntransaction:t\n\n\x00")
		socket.Close()
	},
	"STOMP worker with skipped commits": func(f departureFixture) {
		f.DeclareQueue("input", nil)
		socket, publish := jobPublishers["STOMP"](f)
		fmt.Fprint(socket, "SUBSCRIBE\nid:1\ndestination:/amq/queue/input\nack:client\n\n\x00")
		publish("1")
		for range 2 {
			fmt.Fprint(socket, "BEGIN\ntransaction:t\n\n\x00SEND\ndestination:/amq/queue/input\ntransaction:t\n\nx\x00COMMIT\ntransaction:t\n\n\x00")
		}
		publish("2")
		socket.Close()
		<-time.After(frontend.OrphanTimeout + noticeTime)
		f.expectReleased()
	},
	"MQTT will": func(f departureFixture) {
		socket, c := f.connectMQTT(&mqttwire.Will{Topic: "jobs", Payload: []byte("2")})
		check(f.t, c.Send(message("jobs", "1", 0)))
		socket.Close()
	},
	"MQTT retained": func(f departureFixture) {
		socket, c := f.connectMQTT(nil)
		check(f.t, c.Send(retained("jobs", "1", 0)))
		check(f.t, c.Send(message("jobs", "2", 0)))
		socket.Close()
	},
	"MQTT DISCONNECT on an open socket": func(f departureFixture) {
		_, c := f.connectMQTT(nil)
		check(f.t, c.Send(message("jobs", "1", 0)))
		check(f.t, c.Send(message("jobs", "2", 0)))
		check(f.t, c.Send(&mqttwire.Disconnect{}))
	},
}

func TestMessagesThatWaitWithTheirConnectionOutlastAlarm(t *testing.T) {
	for name, depart := range unusualDepartures {
		t.Run(name, func(t *testing.T) {
			simulateDepartures(t, func(f departureFixture) {
				f.setAlarm(true)
				depart(f)
				<-time.After(longAlarm)
				f.setAlarm(false)
				checkEqual(f.t, "messages", linktest.Bodies(f.Drain("jobs", 2)), []string{"1", "2"})
				f.expectReleased()
			})
		})
	}
}

func TestMessagesOfDeletedShovelOutlastAlarm(t *testing.T) {
	for _, mode := range []string{"on-publish", "no-ack"} {
		t.Run(mode, func(t *testing.T) {
			linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
				f, source := departureFixture{&fixture{Cluster: clusters[0], t: t}}, clusters[1]
				source.DeclareQueue("in", nil)
				f.DeclareQueue("jobs", nil)
				f.SetParameter("shovel", "s", linktest.Object{
					"src-uri": source.URIs(), "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "jobs", "ack-mode": mode,
				})
				source.Publish("", "in", "before")
				f.AwaitReady("jobs", 1)

				f.setAlarm(true)
				source.Publish("", "in", "blocked")
				<-time.After(noticeTime)
				f.ClearParameter("shovel", "s")
				<-time.After(longAlarm)
				f.expectReleased()

				f.setAlarm(false)
				checkEqual(t, "messages at the source", source.Ready("in"), 0)
				checkEqual(t, "messages", f.Ready("jobs"), 2)
			})
		})
	}
}

// blockedWorker returns a client that has an exclusive queue, holds a delivery, and has published during an alarm.
func (f departureFixture) blockedWorker() *amqptest.Client {
	f.Publish("", "jobs", "input")
	c := f.connectAMQP()
	c.Send(1, &wire.QueueDeclare{Queue: "own", Exclusive: true})
	amqptest.Expect[wire.QueueDeclareOk](c)
	c.Send(1, &wire.BasicConsume{Queue: "jobs"})
	amqptest.Expect[wire.BasicConsumeOk](c)
	amqptest.ExpectContent[wire.BasicDeliver](c)
	f.setAlarm(true)
	publishJob(c, "output")
	amqptest.Expect[wire.ConnectionBlocked](c) // after a close, this would cause a reset that discards the later frames
	return c
}

func TestDepartedWorkerReleasesDeliveryAndExclusiveQueue(t *testing.T) {
	simulateDepartures(t, func(f departureFixture) {
		f.blockedWorker().Conn.Close()
		<-time.After(noticeTime)
		checkEqual(f.t, "ready messages", f.Ready("jobs"), 1)
		status, _ := f.request(1, "GET", "/api/"+queuePath("own"), "")
		checkEqual(f.t, "status of the exclusive queue", status, 404)
	})
}

func TestAcknowledgementOfDepartedWorkerDependsOnItsOutput(t *testing.T) {
	for alarmTime, want := range map[time.Duration][]string{noticeTime: {"output"}, longAlarm: {"input", "output"}} {
		simulateDepartures(t, func(f departureFixture) {
			c := f.blockedWorker()
			c.Write(wire.AppendAck(nil, 1, 1, false))
			c.Conn.Close()
			<-time.After(alarmTime)
			f.setAlarm(false)
			checkEqual(f.t, "ready messages", f.Ready("jobs"), len(want))
			checkEqual(f.t, "messages", linktest.Bodies(f.Drain("jobs", len(want))), want)
		})
	}
}

func TestRefusedOutputOfDepartedWorkerKeepsItsInput(t *testing.T) {
	for name, exchange := range map[string]string{"at once": "missing", "after the wait": "deleted"} {
		t.Run(name, func(t *testing.T) {
			simulateDepartures(t, func(f departureFixture) {
				f.mustRequest("PUT", "exchanges/%2F/deleted", `{"type":"fanout"}`)
				c := f.blockedWorker()
				c.Publish(1, wire.BasicPublish{Exchange: []byte(exchange)}, basic.Properties{}, "refused")
				c.Write(wire.AppendAck(nil, 1, 1, false))
				c.Conn.Close()
				<-time.After(noticeTime)
				f.mustRequest("DELETE", "exchanges/%2F/deleted", "")
				f.setAlarm(false)
				checkEqual(f.t, "the input and the first output", f.Ready("jobs"), 2)
			})
		})
	}
}

func TestCloseDoesNotSucceedWhileMessagesMayBeDropped(t *testing.T) {
	simulateDepartures(t, func(f departureFixture) {
		c := f.connectAMQP()
		f.setAlarm(true)
		publishJob(c, "m")
		c.Send(0, &wire.ConnectionClose{})
		check(f.t, c.Conn.(interface{ CloseWrite() error }).CloseWrite())
		amqptest.Expect[wire.ConnectionBlocked](c)
		checkEqual(f.t, "code", amqptest.Expect[wire.ConnectionClose](c).ReplyCode, mq.ConnectionForced)
	})
}

func TestResumedMQTTSessionDoesNotRepeatBlockedMessage(t *testing.T) {
	simulateDepartures(t, func(f departureFixture) {
		connectAndPublish := func() net.Conn {
			socket := must(f.dialPort(1, mqttPort))
			c := mqtttest.New(socket, mqttwire.V311)
			must(c.Connect(&mqttwire.Connect{Version: mqttwire.V311, ClientID: "c", HasUser: true, HasPassword: true, User: "guest", Password: "guest"}))
			f.setAlarm(true)
			m := message("jobs", "m", 1)
			m.ID = 1
			check(f.t, c.Send(m))
			<-time.After(noticeTime)
			return socket
		}
		connectAndPublish().Close()
		defer connectAndPublish().Close()
		f.setAlarm(false)
		checkEqual(f.t, "messages", f.Ready("jobs"), 1)
	})
}

func TestDepartedStreamPublisherIsReleased(t *testing.T) {
	simulateDepartures(t, func(f departureFixture) {
		socket := must(f.dialPort(1, streamPort))
		c := must(streamwire.Connect(socket, "guest", "guest", "/"))
		must(c.Call(&streamwire.Create{Stream: "s"}))
		must(c.Call(&streamwire.DeclarePublisher{Stream: "s"}))
		f.setAlarm(true)
		check(f.t, c.Send(&streamwire.Publish{Entries: []mq.StreamEntry{{ID: 1, Entry: chunk.AppendEntry(nil, []byte("m"))}}}))
		socket.Close()
		<-time.After(frontend.OrphanTimeout + noticeTime)
		f.expectReleased()
	})
}
