package stomp_test

import (
	"crypto/tls"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warren/node/certificate"
	"warren/node/settings"
)

func TestConnectNegotiatesVersionAndHeartbeats(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		// Each case is a command, a header to send, and a header that CONNECTED must have.
		for _, c := range [][3]string{
			{"CONNECT", "host:/", "version:1.0"},
			{"CONNECT", "accept-version:1.0,1.1", "version:1.1"},
			{"STOMP", "accept-version:1.2,1.0,3.0", "version:1.2"},
			{"CONNECT", "heart-beat:10000,20500", "heart-beat:20000,10000"},
			{"CONNECT", "heart-beat:100,0", "heart-beat:0,1000"},
			{"CONNECT", "login: guest", "heart-beat:0,0"},
		} {
			client := tc.dial(1)
			client.send(c[0], "", c[1])
			if f := client.expect("CONNECTED", c[2]); !strings.HasPrefix(f.Get("server", ""), "Warren/") || f.Get("session", "") == "" {
				t.Errorf("CONNECTED = %q, want the headers server and session", f)
			}
			client.disconnect()
		}
	})
}

func TestRefusedConnectClosesConnection(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		// Each case is a header to send, and the message and detail of the expected ERROR.
		for _, c := range [][3]string{
			{"accept-version:2.0", "Version mismatch", "Supported versions are 1.0,1.1,1.2\n"},
			{"passcode:wrong", "Bad CONNECT", "Access refused for user 'guest'"},
			{"login:eve", "Bad CONNECT", "Access refused for user 'eve'"},
			{"host:missing", "Bad CONNECT", "Virtual host 'missing' access denied"},
			{"host:limited", "Bad CONNECT", "Virtual host 'limited' access denied"},
			{"heart-beat:soon", "Processing error", "'heart-beat' must be two numbers"},
			{"passcode:" + strings.Repeat("x", 70_000), "Frame too large", "65536 bytes"},
		} {
			client := tc.dial(1)
			client.send("CONNECT", "", c[0])
			client.expectFatal(c[1], c[2])
		}
	})
}

func TestFramesBeforeLoginRejected(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		lateClient, silentClient := tc.dial(1), tc.dial(1)
		for _, c := range []*client{lateClient, silentClient} {
			c.send("SEND", "", "destination:/queue/q")
			c.expectError("Illegal command", "You must log in using CONNECT first")
		}
		lateClient.login()
		silentClient.expectEOF()
		tc.awaitQueueCounts("")
		lateClient.send("CONNECT", "")
		lateClient.expectFatal("Illegal command", "already logged in")
	})
}

func TestDefaultGuestIsLimitedToLoopback(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.LoopbackUsers = []string{"guest"} }, func(t *testing.T, tc testCluster) {
		c := tc.dial(1)
		c.send("CONNECT", "")
		c.expectFatal("Bad CONNECT", "Access refused for user 'guest'")
	})
}

func TestImplicitConnectUsesDefaults(t *testing.T) {
	withNode(t, func(c *settings.Config) {
		s := &c.STOMP
		s.ImplicitConnect, s.HideServerInfo, s.DefaultUser, s.DefaultPass, s.DefaultVHost = true, true, "ann", "secret", "v"
	}, func(t *testing.T, tc testCluster) {
		c := tc.dial(1)
		c.send("SEND", "", "destination:/queue/q")
		c.expectFatal("Bad CONNECT", "Access refused for user 'ann'")

		tc.ctl("add_user", "ann", "secret")
		tc.ctl("add_vhost", "v")
		tc.request("PUT", "/api/permissions/v/ann", `{"configure":".*","write":".*","read":".*"}`)
		tc.dial(1).sendWithReceipt("SEND", "first", "destination: /queue/q")
		tc.awaitList("v q 1", "queues", "vhost", "name", "messages")
		c = tc.dial(1)
		c.send("CONNECT", "")
		c.expect("CONNECTED", "server:(none)")
	})
}

func TestCertificateLogin(t *testing.T) {
	dir := t.TempDir()
	certFiles := func(name string) certificate.Pair {
		return certificate.Pair{CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+".key")}
	}
	withNode(t, func(c *settings.Config) { // issue the certificates here, so that they are valid in simulated time
		ca, file := must(certificate.NewAuthority("authority")), filepath.Join(dir, "ca.pem")
		must(0, errors.Join(ca.Write(file), ca.Issue("server", nil, certFiles("server")), ca.Issue("ann", nil, certFiles("ann"))))
		c.AMQPTLS.Options = certificate.Options{Pairs: []certificate.Pair{certFiles("server")}, CAFile: file, Verify: true, Depth: 1}
		c.Certificates = certificate.Naming{From: certificate.CommonName}
		c.STOMP.Listen, c.STOMP.TLSListen, c.STOMP.CertificateLogin = "", c.STOMP.Listen, true
	}, func(t *testing.T, tc testCluster) {
		dial := func() *client {
			ann := must(tls.LoadX509KeyPair(certFiles("ann").CertFile, certFiles("ann").KeyFile))
			return tc.newClient(tls.Client(tc.dial(1).Conn, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{ann}}))
		}
		unknownUser := dial()
		unknownUser.send("CONNECT", "")
		unknownUser.expectError("Bad CONNECT", "Access refused for user 'ann'")
		tc.ctl("add_user", "ann", "unused")
		tc.ctl("set_permissions", "ann", ".*", ".*", ".*")
		dial().login()
		dial().login("login:guest", "passcode:guest")
		tc.awaitList("ann EXTERNAL true; guest PLAIN true", "connections", "user", "auth_mechanism", "ssl")
	})
}

func TestHeartbeatsInBothDirections(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect("heart-beat:2000,1000")
		for range 20 { // respond to each of the server's heartbeats
			start, beat := time.Now(), make([]byte, 1)
			if _, err := c.Read(beat); err != nil || beat[0] != '\n' || time.Since(start) > time.Second {
				t.Fatalf("read %q, %v after %v; want a heartbeat within a second", beat, err, time.Since(start))
			}
			must(io.WriteString(c, "\n"))
		}
		silentSince := time.Now()
		c.expectEOF()
		if d := time.Since(silentSince); d < 4*time.Second || d > 7*time.Second {
			t.Errorf("the connection ended after %v of silence, want three intervals", d)
		}
	})
}

func TestBadFrameErrors(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.STOMP.FrameBytesMax, c.MaxMessageBytes = 200_000, 100_000 }, func(t *testing.T, tc testCluster) {
		// Each case is the input, and the message and detail of the expected ERROR.
		for _, bad := range [][3]string{
			{"SEND\nno colon\n\n\x00", "Malformed frame", "name:value"},
			{"SEND\ncontent-length:1\n\nab\x00", "Malformed frame", "content-length"},
			{"SEND\ncontent-length:999999999\n\n", "Frame too large", "200000 bytes"},
			{encodeFrame("SEND", strings.Repeat("x", 200_000)), "Frame too large", "200000 bytes"},
			{encodeFrame("SEND", strings.Repeat("x", 100_001), "destination:q"), "precondition_failed", "message size 100001 is larger than configured max size 100000"},
		} {
			c := tc.connect()
			must(io.WriteString(c, encodeFrame("SEND", "", "destination:q", "receipt:before")+bad[0]))
			c.expect("RECEIPT", "receipt-id:before")
			c.expectFatal(bad[1], bad[2])
		}
	})
}

func TestRejectedFrameKeepsConnectionOpen(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		// Each case is a frame, and the message and detail of the expected ERROR.
		for _, bad := range [][3]string{
			{"NOPE", "Bad command", `Could not interpret command "NOPE"` + "\n"},
			{"SEND", "Missing destination", `"SEND" must include a 'destination' header`},
			{"SEND\ndestination:", "Invalid destination", "Destination cannot be blank"},
			{"SEND\ndestination:/queues/a", "Unknown destination", "'/queues/a' is not a valid destination.\nValid destination types are: /temp-queue, /exchange"},
			{"SEND\ndestination:/topic/a/b", "Invalid destination", "'/a/b' is not a valid topic destination\n"},
			{"SEND\ndestination:/queue", "Invalid destination", "'' is not a valid queue destination"},
			{"SEND\ndestination:/exchange//k", "Invalid destination", "'//k' is not a valid exchange destination"},
			{"SEND\ndestination:/amq/queue/", "Invalid destination", "'/' is not a valid amqqueue destination"},
			{"SEND\ndestination:/temp-queue/x", "Invalid destination", "'/temp-queue/x' is not a valid destination for 'SEND'"},
			{"SEND\ndestination:/topic/" + strings.Repeat("k", 256), "Invalid destination", "255 bytes"},
			{"SEND\ndestination:q\nmessage-id:1", "Invalid header", "'message-id' is not allowed on 'SEND'.\n"},
			{"SEND\ndestination:q\n" + strings.Repeat("h", 256) + ":", "Invalid header", "255 bytes"},
			{"SEND\ndestination:q\ntype:" + strings.Repeat("t", 256), "Processing error", "255 bytes"},
			{"SEND\ndestination:q\npriority:256", "Processing error", "'priority' must be an integer from 0 to 255"},
			{"SEND\ndestination:q\npersistent:yes", "Processing error", "'persistent' must be true or false"},
			{"SEND\ndestination:q\nx-max-length:many", "Processing error", "'x-max-length'"},
			{"SEND\ndestination:q\ntransaction:t", "Bad transaction", `Invalid transaction identifier: "t"`},
			{"SUBSCRIBE\ndestination:q\nack:never", "Processing error", "'ack' must be auto, client or client-individual"},
			{"SUBSCRIBE\ndestination:/topic/t\ndurable:true", "Missing Header", "Header 'id' is required for durable subscriptions"},
			{"SUBSCRIBE\ndestination:/topic/t\nx-queue-name:", "Processing error", "'x-queue-name'"},
			{"SUBSCRIBE\ndestination:q\nid:/temp-queue/a", "Invalid id", "may not start with /temp-queue/"},
			{"UNSUBSCRIBE", "Missing destination or id", "UNSUBSCRIBE must include"},
			{"UNSUBSCRIBE\nid:s", "No subscription found", `Subscription to "id='s'" not found.`},
			{"ACK\nmessage-id:1", "Missing header", `"ACK" must include the "id" header`},
			{"NACK\nid:T_s@@session-other@@1", "Invalid header", `"NACK" must include a valid "id" header`},
			{"BEGIN", "Missing transaction", `"BEGIN" must include a 'transaction' header`},
			{"COMMIT\ntransaction:t", "Bad transaction", "Invalid transaction identifier"},
		} {
			c.send(bad[0], "", "receipt:r")
			c.expectError(bad[1], bad[2], "receipt-id:r", "content-type:text/plain", "version:1.0,1.1,1.2")
		}
		tc.awaitQueueCounts("")
		c.disconnect()
	})
}

func TestBrokerErrorClosesConnection(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		tc.connect().sendConfirmed("/queue/plain", "")
		for _, bad := range [][3]string{
			{"SEND\ndestination:/exchange/missing/k", "not_found", "NOT_FOUND - no exchange 'missing' in vhost '/'"},
			{"SUBSCRIBE\ndestination:/exchange/missing/k", "not_found", "no exchange 'missing'"},
			{"SUBSCRIBE\ndestination:/amq/queue/missing", "not_found", "no queue 'missing'"},
			{"SEND\ndestination:/queue/plain\nx-max-length:1", "precondition_failed", "inequivalent arg 'x-max-length'"},
			{"SEND\ndestination:/queue/plain\nexpiration:", "precondition_failed", "invalid expiration"},
			{"SEND\ndestination:/queue/plain\nuser-id:eve", "precondition_failed", "user_id property set to 'eve'"},
			{"SEND\ndestination:/queue/plain\nCC:other", "precondition_failed", "CC"},
		} {
			c := tc.connect()
			c.send(bad[0], "", "receipt:r")
			c.expectFatal(bad[1], bad[2], "receipt-id:r")
		}
		tc.awaitQueueCounts("plain 1 0")
	})
}
