package conform

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// handshakeErrorReason explains why Warren sends connection.close where RabbitMQ only closes the socket.
const handshakeErrorReason = "a handshake error is reported in connection.close, not only in the log"

func TestUnknownProtocolHeader(t *testing.T) {
	for name, header := range map[string]string{
		"HTTP":                "GET / HT",
		"AMQP 0-8":            "AMQP\x01\x01\x08\x00",
		"future AMQP version": "AMQP\x00\x00\x0a\x00",
		"AMQP 0-9-2":          "AMQP\x00\x00\x09\x02",
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §4.2.2")
			r := c.dialRaw()
			r.write([]byte(header))
			got := make([]byte, 8)
			if _, err := r.in.Read(got); err != nil {
				t.Fatal(err)
			}
			want := "AMQP\x00\x00\x09\x01"
			if !strings.HasPrefix(header, "AMQP\x00") {
				want = expectedForBroker(t, "AMQP\x03\x01\x00\x00", want, "a client that did not ask for AMQP 1.0 is told the header of AMQP 0-9-1")
			}
			equal(t, "response", fmt.Sprintf("%q", got), fmt.Sprintf("%q", want))
			r.wantSocketClosed()
		})
	}
}

func TestAMQP09HeaderAccepted(t *testing.T) {
	r := newFixture(t, "RabbitMQ: rabbit_reader").dialRaw()
	r.write([]byte("AMQP\x01\x01\x00\x09"))
	r.wantMethod(10, 10)
}

func TestConnectionStartFields(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.4.2.1")
	start := c.dialRaw().sendProtocolHeader()
	if start.body[0] != 0 || start.body[1] != 9 {
		t.Errorf("version %d-%d, want 0-9", start.body[0], start.body[1])
	}
	rest := start.body[2:]
	rest = rest[4+binary.BigEndian.Uint32(rest):]
	mechanisms, rest := string(rest[4:4+binary.BigEndian.Uint32(rest)]), rest[4+binary.BigEndian.Uint32(rest):]
	want := expectedForBroker(t, "PLAIN AMQPLAIN ANONYMOUS", "PLAIN AMQPLAIN", "Warren requires a user, so it does not offer ANONYMOUS")
	equal(t, "mechanisms", mechanisms, want)
	equal(t, "locales", string(rest[4:]), "en_US")
}

func TestServerCapabilities(t *testing.T) {
	for _, capability := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "consumer_priorities", "authentication_failure_close", "per_consumer_qos",
	} {
		t.Run(capability, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "AMQP 0-9-1 Extensions"`)
			all, _ := c.dial().Properties["capabilities"].(amqp.Table)
			equal[any](t, capability, all[capability], true)
		})
	}
}

func TestDirectReplyToCapability(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Direct Reply-to"`, "direct reply-to")
	all, _ := c.dial().Properties["capabilities"].(amqp.Table)
	equal[any](t, "direct_reply_to", all["direct_reply_to"], true)
}

func TestServerProperties(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.4.2.1.3")
	serverProperties := c.dial().Properties
	for _, key := range []string{"product", "version", "platform", "copyright", "information", "cluster_name"} {
		if s, ok := serverProperties[key].(string); !ok || s == "" {
			t.Errorf("%s: got %v, want a non-empty string", key, serverProperties[key])
		}
	}
}

func TestConnectionTuneDefaults(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.4.2.5").dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
	tune := r.wantMethod(10, 30).body
	equal(t, "channel-max", binary.BigEndian.Uint16(tune), 2047)
	equal(t, "frame-max", binary.BigEndian.Uint32(tune[2:]), 131072)
	equal(t, "heartbeat", binary.BigEndian.Uint16(tune[6:]), 60)
}

func TestLoginsAreRefused(t *testing.T) {
	const refused = "connection 403 0.0 ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile."
	for _, f := range []struct{ name, mechanism, response, want, wantOnWarren string }{
		{"wrong password", "PLAIN", "\x00guest\x00wrong", refused, refused},
		{"unknown user", "PLAIN", "\x00nobody\x00guest", refused, refused},
		{"empty password", "PLAIN", "\x00guest\x00", refused, refused},
		{"unknown mechanism", "SCRAM", "", socketClosed, "connection 503 0.0 COMMAND_INVALID - unknown authentication mechanism 'SCRAM'"},
		{"malformed response", "PLAIN", "guest", socketClosed, "connection 502 0.0 SYNTAX_ERROR - invalid PLAIN response"},
	} {
		t.Run(f.name, func(t *testing.T) {
			r := newFixture(t, `RabbitMQ "Authentication Failure Notifications"`).dialRaw()
			r.sendProtocolHeader()
			r.sendOn(0, r.startOk(f.mechanism, f.response, allCapabilities()))
			if f.wantOnWarren != f.want {
				f.want = expectedForBroker(t, f.want, f.wantOnWarren, handshakeErrorReason)
			}
			r.wantRefusal(f.want)
		})
	}
}

func TestLoginFailureWithoutCapabilityClosesSocket(t *testing.T) {
	r := newFixture(t, `RabbitMQ "Authentication Failure Notifications"`).dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", "\x00guest\x00wrong", amqp.Table{}))
	equal(t, "response", r.readRefusal(), "the socket is closed without a word")
}

func TestAMQPLAINLogin(t *testing.T) {
	r := newFixture(t, `RabbitMQ "Access Control"`).dialRaw()
	r.sendProtocolHeader()
	response := payload(nil).table(amqp.Table{"LOGIN": "guest", "PASSWORD": "guest"})
	r.sendOn(0, r.startOk("AMQPLAIN", string(response[4:]), allCapabilities()))
	r.wantMethod(10, 30)
}

func TestTuneOkOutOfRangeIsRefused(t *testing.T) {
	for _, f := range []struct {
		name         string
		channels     uint16
		frameMax     uint32
		wantOnWarren string
	}{
		{"too many channels", 2048, 131072, "connection 530 0.0 NOT_ALLOWED - negotiated channel_max = 2048 is higher than the maximum allowed value (2047)"},
		{"frames too large", 2047, 131073, "connection 530 0.0 NOT_ALLOWED - negotiated frame_max = 131073 is higher than the maximum allowed value (131072)"},
		{"frames too small", 2047, 4095, "connection 530 0.0 NOT_ALLOWED - negotiated frame_max = 4095 is lower than the minimum allowed value (8192)"},
	} {
		t.Run(f.name, func(t *testing.T) {
			r := newFixture(t, "AMQP 0-9-1 §1.4.2.6").dialRaw()
			r.sendProtocolHeader()
			r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
			r.wantMethod(10, 30)
			r.sendOn(0, tuneOk(f.channels, f.frameMax, 60))
			r.wantRefusal(expectedForBroker(t, socketClosed, f.wantOnWarren, handshakeErrorReason))
		})
	}
}

func TestTuneOkZeroMeansNoLimit(t *testing.T) {
	for name, tuneOK := range map[string]payload{
		"channel-max": tuneOk(0, 131072, 0), "frame-max": tuneOk(2047, 0, 0),
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, "AMQP 0-9-1 §1.4.2.6").dialRaw()
			r.sendProtocolHeader()
			r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
			r.wantMethod(10, 30)
			r.sendOn(0, tuneOK)
			if expectedForBroker(t, false, true, "0 is the specification's 'no limit'") {
				r.sendOn(0, connectionOpen("/"))
				r.wantMethod(10, 41)
				return
			}
			r.wantRefusal(socketClosed)
		})
	}
}

func TestMissingVHostRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.4.2.7").dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
	r.wantMethod(10, 30)
	r.sendOn(0, tuneOk(2047, 131072, 0), connectionOpen("nowhere"))
	r.wantRefusal("connection 530 10.40 NOT_ALLOWED - vhost nowhere not found")
}

func TestOutOfOrderHandshakeMethodRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §2.2.4").dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, connectionOpen("/"))
	r.wantRefusal(expectedForBroker(t, socketClosed, "connection 504 0.0 CHANNEL_ERROR - unexpected method in connection state starting", handshakeErrorReason))
}

func TestChannelMethodDuringHandshakeRefused(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §2.2.4").dialRaw()
	r.sendProtocolHeader()
	r.send(channelOpen())
	r.wantRefusal(expectedForBroker(t, socketClosed, "connection 505 0.0 UNEXPECTED_FRAME - type 1 on channel 1 in connection state starting", handshakeErrorReason))
}

func TestConnectionClose(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.4.2.9").openRaw()
	r.sendOn(0, connectionClose())
	r.wantMethod(10, 51)
}

func TestMethodsAfterConnectionCloseIgnored(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.4.2.9")
	r := c.openRaw()
	r.sendOn(0, connectionClose())
	r.send(basicQos(0, 1, false))
	r.wantMethod(10, 51)
}

func TestServerSendsHeartbeats(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.7").dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
	r.wantMethod(10, 30)
	r.sendOn(0, tuneOk(2047, 131072, 4), connectionOpen("/")) // the server gives up on a silent client after 8 s or more
	r.wantMethod(10, 41)
	head, err := r.in.Peek(8)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "heartbeat", string(head), "\x08\x00\x00\x00\x00\x00\x00\xce")
}

func TestMissedHeartbeatsCloseConnection(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §4.2.7").dialRaw()
	r.sendProtocolHeader()
	r.sendOn(0, r.startOk("PLAIN", r.plainResponse(), allCapabilities()))
	r.wantMethod(10, 30)
	r.sendOn(0, tuneOk(2047, 131072, 1), connectionOpen("/"))
	r.wantMethod(10, 41)
	r.wantSocketClosed()
}

func TestAMQPLAINAcceptsByteArrays(t *testing.T) {
	r := newFixture(t, `RabbitMQ "Access Control"`).dialRaw()
	r.sendProtocolHeader()
	response := payload(nil).table(amqp.Table{"LOGIN": []byte("guest"), "PASSWORD": []byte("guest")})
	r.sendOn(0, r.startOk("AMQPLAIN", string(response[4:]), allCapabilities()))
	r.wantMethod(10, 30)
}

func TestUpdateSecretIgnoresPassword(t *testing.T) {
	for _, secret := range []string{"guest", "not the password", ""} {
		t.Run(secret, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "AMQP 0-9-1 Extensions"`)
			conn := c.dial()
			c.must(conn.UpdateSecret(secret, "to try it"))
			c.channelOn(conn).queueExists("conform-none") // the connection still works
		})
	}
}
