package mqtt

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"math"
	"math/big"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/frontend"
	"warren/frontend/admission"
	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

func TestConnectResults(t *testing.T) {
	method := func(name string) wire.Properties {
		return wire.Properties{}.WithString(wire.AuthenticationMethod, name)
	}
	for name, tt := range map[string]struct {
		version wire.Version
		connect wire.Connect
		want    wire.Reason
	}{
		"3.1":                           {wire.V31, wire.Connect{ClientID: strings.Repeat("c", 100)}, wire.Success},
		"no id in 3.1":                  {wire.V31, wire.Connect{CleanStart: true}, wire.ClientIdentifierNotValid},
		"no id in 3.1.1":                {wire.V311, wire.Connect{CleanStart: true}, wire.Success},
		"no id for a session in 3.1.1":  {wire.V311, wire.Connect{}, wire.ClientIdentifierNotValid},
		"no id for a session in 5.0":    {wire.V5, wire.Connect{}, wire.Success},
		"unknown level":                 {wire.V311, wire.Connect{Version: 6}, wire.UnsupportedProtocolVersion},
		"wrong password":                {wire.V311, wire.Connect{ClientID: "c", User: "ann", Password: "x"}, wire.BadUserNameOrPassword},
		"user without a password":       {wire.V5, wire.Connect{User: "guest"}, wire.BadUserNameOrPassword},
		"empty credentials":             {wire.V5, wire.Connect{HasUser: true, HasPassword: true}, wire.Success},
		"missing vhost":                 {wire.V5, wire.Connect{User: "missing:ann", Password: "ann"}, wire.NotAuthorized},
		"unknown method":                {wire.V5, wire.Connect{Properties: method("SCRAM-SHA-1")}, wire.BadAuthenticationMethod},
		"method without a token":        {wire.V5, wire.Connect{Properties: method(tokenMethod)}, wire.BadUserNameOrPassword},
		"will without permission":       {wire.V5, wire.Connect{Will: &wire.Will{Topic: "denied"}}, wire.NotAuthorized},
		"invalid will":                  {wire.V5, wire.Connect{Will: &wire.Will{Topic: "#"}}, wire.ProtocolError},
		"no majority":                   {wire.V311, wire.Connect{ClientID: "unavailable"}, wire.ServerUnavailable},
		"no space for the assigned id":  {wire.V5, wire.Connect{Properties: wire.Properties{}.WithInt(wire.MaximumPacketSize, 10)}, wire.PacketTooLarge},
		"space for the shortest accept": {wire.V5, wire.Connect{ClientID: "c", Properties: wire.Properties{}.WithInt(wire.MaximumPacketSize, 5)}, wire.Success},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, Config{}, func(f *fixture) {
				connack := f.dial(tt.version).expectConnack(tt.connect, tt.want)
				if limit, ok := tt.connect.Properties.Int(wire.MaximumPacketSize); ok && len(wire.Append(nil, wire.V5, connack)) > int(limit) {
					f.Errorf("CONNACK %+v exceeds %d bytes", connack, limit)
				}
				if tt.want.Failed() && len(f.broker.connects) > 0 {
					f.Error("a refused client took over the session")
				}
			})
		})
	}
}

func TestInvalidFirstPacketClosesWithoutResponse(t *testing.T) {
	for name, input := range map[string]string{
		"PINGREQ":                "\xc0\x00",
		"HTTP":                   "GET / HTTP/1.1\r\n",
		"unknown protocol name":  "\x10\x0c\x00\x04MQTX\x04\x02\x00\x00\x00\x00",
		"reserved flag in 3.1.1": "\x10\x0c\x00\x04MQTT\x04\x03\x00\x00\x00\x00",
		"oversized":              "\x10\x81\x80\x04",
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, Config{}, func(f *fixture) {
				c, start := f.dial(wire.V311), time.Now()
				io.WriteString(c.Conn, input)
				if c.expectEOF(); time.Since(start) > 0 {
					f.Errorf("closed after %v", time.Since(start))
				}
			})
		})
	}
}

func TestPacketsBehindConnect(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		refused := f.dial(wire.V5)
		refused.send(&wire.Connect{User: "ann", Password: "x"}, publishTo("refused", 0, 0))
		expectPacket[*wire.Connack](refused)
		refused.expectEOF()
		c := f.dial(wire.V5)
		c.send(&wire.Connect{}, publishTo("a", 1, 1), &wire.Connect{}, publishTo("b", 1, 2))
		expectPacket[*wire.Connack](c)
		c.expectAck(wire.TypePuback, 1, wire.Success)
		c.expectClose(wire.ProtocolError)
		f.expectEvents("publish a", "close")
	})
}

func TestConnackStatesServerLimits(t *testing.T) {
	withFixture(t, Config{KeepAliveMax: time.Minute, PacketBytesMax: 1000}, func(f *fixture) {
		f.broker.present = true
		connack := f.dial(wire.V5).expectConnack(wire.Connect{Properties: wire.Properties{}.WithInt(wire.SessionExpiryInterval, math.MaxUint32)}, wire.Success)
		for id, want := range map[wire.PropertyID]uint32{
			wire.SessionExpiryInterval: 86400, wire.ServerKeepAlive: 60, wire.ReceiveMaximum: receiveMaximum, wire.TopicAliasMaximum: 16, wire.MaximumPacketSize: 1000,
		} {
			if got, _ := connack.Properties.Int(id); got != want {
				f.Errorf("property %#x = %d, want %d", id, got, want)
			}
		}
		request := f.broker.connects[0]
		if id, _ := connack.Properties.Bytes(wire.AssignedClientIdentifier); !connack.SessionPresent || len(id) == 0 || string(id) != request.ClientID || request.Expiry != 24*time.Hour {
			f.Errorf("CONNACK %+v for the request %+v", connack, request)
		}
	})
}

// remoteConn is a connection from another machine to port 1884.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }
func (remoteConn) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 1884} }

func fromRemote(nc net.Conn) net.Conn { return remoteConn{nc} }

func TestAnonymousLoginFailsClosed(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.dial(wire.V5, fromRemote).expectConnack(wire.Connect{}, wire.NotAuthorized)
		f.dial(wire.V5, fromRemote).expectConnack(wire.Connect{HasUser: true}, wire.NotAuthorized)
		f.dial(wire.V5).expectConnack(wire.Connect{}, wire.Success)
	})
	withFixture(t, Config{RemoteAnonymous: true}, func(f *fixture) {
		if f.dial(wire.V5, fromRemote).expectConnack(wire.Connect{}, wire.Success); f.broker.logins[0].Loopback {
			f.Error("loopback_users would not apply")
		}
	})
	withFixture(t, Config{RemoteAnonymous: true}, func(f *fixture) {
		f.protocol.config.Anonymous = nil
		f.server.Configure(frontend.Config{Anonymous: &frontend.AnonymousLogin{User: "guest", Password: "guest"}})
		f.dial(wire.V5).expectConnack(wire.Connect{}, wire.NotAuthorized)
	})
}

func TestVHostSelection(t *testing.T) {
	mapping := ""
	withFixture(t, Config{VHost: "default", GlobalParameter: func(string) []byte { return []byte(mapping) }}, func(f *fixture) {
		for i, tt := range []struct{ mapping, user, want string }{
			{"", "ann", "default"},
			{`{"1884":"by port"}`, "ann", "by port"},
			{`{"1884":"by port"}`, "a:b:ann", "a:b"},
			{`{"1883":"by port"}`, "ann", "default"},
		} {
			mapping = tt.mapping
			f.dial(wire.V5, fromRemote).expectConnack(wire.Connect{ClientID: "c", User: tt.user, Password: "ann"}, wire.Success)
			if got := f.broker.logins[i]; got.VHost != tt.want || got.User != "ann" || got.ClientID != "c" {
				f.Errorf("%+v: logged in with %+v", tt, got)
			}
		}
		mapping = `{"1884":7}`
		f.dial(wire.V5, fromRemote).expectConnack(wire.Connect{User: "ann", Password: "ann"}, wire.ServerUnavailable)
	})
}

// dialTLS connects with a certificate for the name "device".
func (f *fixture) dialTLS() testClient {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "device"}, DNSNames: []string{"device"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		f.Fatal(err)
	}
	certificate, _ := x509.ParseCertificate(der)
	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, ServerName: "device",
		RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert, SessionTicketsDisabled: true,
	}
	nc := f.serve(fromRemote, func(nc net.Conn) net.Conn { return tls.Server(nc, config) })
	return testClient{mqtttest.New(tls.Client(nc, config), wire.V5), f.T}
}

func TestCertificateLogin(t *testing.T) {
	commonName := func(c *x509.Certificate) (string, error) { return c.Subject.CommonName, nil }
	parameters := map[string]string{"mqtt_default_vhosts": `{"device":"by certificate"}`, "mqtt_port_to_vhost_mapping": `{"1884":"by port"}`}
	config := Config{CertificateLogin: true, CertificateClientID: commonName, GlobalParameter: func(name string) []byte { return []byte(parameters[name]) }}
	withFixture(t, config, func(f *fixture) {
		f.server.Configure(frontend.Config{CertificateUser: commonName})
		f.dialTLS().expectConnack(wire.Connect{ClientID: "other"}, wire.ClientIdentifierNotValid)
		f.dialTLS().expectConnack(wire.Connect{ClientID: "other", User: "ann", Password: "ann"}, wire.ClientIdentifierNotValid)
		f.dialTLS().expectConnack(wire.Connect{}, wire.Success)
		f.dialTLS().expectConnack(wire.Connect{ClientID: "device", User: "ann", Password: "ann"}, wire.Success)
		for i, want := range []string{"EXTERNAL device device by certificate", "PLAIN ann device by port"} {
			if c := f.broker.logins[i]; strings.Join([]string{c.Mechanism, c.User, c.ClientID, c.VHost}, " ") != want {
				f.Errorf("logged in with %+v, want %s", c, want)
			}
		}
	})
}

func TestReauthentication(t *testing.T) {
	token := func(s string) wire.Properties {
		return wire.Properties{}.WithString(wire.AuthenticationMethod, tokenMethod).WithString(wire.AuthenticationData, s)
	}
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{Properties: token("ann")})
		c.send(&wire.Auth{Reason: wire.Reauthenticate, Properties: token("ann")})
		if p := expectPacket[*wire.Auth](c); p.Reason != wire.Success || f.broker.RenewalCount() != 1 {
			f.Errorf("got %+v after %d renewals", p, f.broker.RenewalCount())
		}
		c.send(&wire.Auth{Reason: wire.Reauthenticate, Properties: token("bob")})
		c.expectClose(wire.NotAuthorized)

		c = f.connect(wire.V5, wire.Connect{})
		c.send(&wire.Auth{Reason: wire.Reauthenticate, Properties: token("guest")})
		c.expectClose(wire.ProtocolError)
	})
}

func TestConnectionLimit(t *testing.T) {
	withFixture(t, Config{ConnectionsMax: 1}, func(f *fixture) {
		first := f.connect(wire.V5, wire.Connect{})
		f.dial(wire.V5).expectConnack(wire.Connect{}, wire.QuotaExceeded)
		first.Conn.Close()
		synctest.Wait()
		f.connect(wire.V5, wire.Connect{})
	})
}

func TestHandshakeWaitsForFreeSlot(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.slowConnects = make(chan struct{})
		defer close(f.broker.slowConnects)
		for range admission.SlotsMax {
			f.dial(wire.V5).send(&wire.Connect{ClientID: "slow"})
		}
		synctest.Wait()
		f.dial(wire.V5).expectConnack(wire.Connect{}, wire.ServerBusy)
		time.AfterFunc(admission.WaitMax/2, func() { f.broker.slowConnects <- struct{}{} })
		f.broker.locked(func() { f.broker.logins = nil })
		f.connect(wire.V5, wire.Connect{})
		f.broker.locked(func() {
			if len(f.broker.logins) != 2 {
				f.Errorf("the credentials were checked %d times, want before and after the wait", len(f.broker.logins))
			}
		})
		f.connect(wire.V5, wire.Connect{})
	})
}

func TestKeepAlive(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{KeepAlive: 10})
		for range 3 {
			time.Sleep(14900 * time.Millisecond)
			c.ping()
		}
		start := time.Now()
		expectPacket[*wire.Disconnect](c)
		if silence := time.Since(start); silence < 15*time.Second || silence > 15500*time.Millisecond || f.broker.disconnects[0].DiscardWill {
			f.Errorf("closed after %v with %+v", silence, f.broker.disconnects)
		}
		unlimited := f.connect(wire.V311, wire.Connect{})
		time.Sleep(48 * time.Hour)
		unlimited.ping()
	})
}

func TestDisconnectOfClient(t *testing.T) {
	expiry := func(seconds uint32) wire.Properties {
		return wire.Properties{}.WithInt(wire.SessionExpiryInterval, seconds)
	}
	withFixture(t, Config{}, func(f *fixture) {
		for i, tt := range []struct {
			connect     wire.Properties
			disconnect  wire.Disconnect
			discardWill bool
			expiry      time.Duration // 0 if it does not change
		}{
			{nil, wire.Disconnect{}, true, 0},
			{nil, wire.Disconnect{Reason: wire.DisconnectWithWill}, false, 0},
			{nil, wire.Disconnect{Reason: wire.UnspecifiedError}, false, 0},
			{expiry(1), wire.Disconnect{Properties: expiry(5)}, true, 5 * time.Second},
			{expiry(1), wire.Disconnect{Properties: expiry(math.MaxUint32)}, true, 24 * time.Hour},
		} {
			c := f.connect(wire.V5, wire.Connect{Properties: tt.connect})
			c.send(&tt.disconnect, publishTo("late", 0, 0))
			c.expectEOF()
			got := f.broker.disconnects[i]
			if got.DiscardWill != tt.discardWill || (got.Expiry != nil) != (tt.expiry > 0) || got.Expiry != nil && *got.Expiry != tt.expiry || len(f.broker.messages) > 0 {
				f.Errorf("%+v: the broker got %+v and %d messages", tt, got, len(f.broker.messages))
			}
		}
		c := f.connect(wire.V5, wire.Connect{})
		c.send(&wire.Disconnect{Properties: expiry(5)})
		if c.expectClose(wire.ProtocolError); f.broker.disconnects[5] != (core.Disconnect{}) {
			f.Errorf("an invalid DISCONNECT took effect: %+v", f.broker.disconnects[5])
		}
	})
}

func TestDisconnectOfServer(t *testing.T) {
	for name, tt := range map[string]struct {
		cause func(*fixture)
		want  wire.Reason
	}{
		"shutdown":    {func(f *fixture) { f.shutdown() }, wire.ServerShuttingDown},
		"drain":       {func(f *fixture) { f.server.Drain("maintenance") }, wire.ServerShuttingDown},
		"operator":    {func(f *fixture) { f.server.CloseConnection(f.server.Connections()[0].Name, "a\nb") }, wire.AdministrativeAction},
		"takeover":    {func(f *fixture) { f.broker.connects[0].Ended(core.TakenOver) }, wire.SessionTakenOver},
		"no majority": {func(f *fixture) { f.broker.connects[0].Ended(core.Unavailable) }, wire.ServerBusy},
		"expired token": {func(f *fixture) {
			f.broker.ForceCloseAll(mq.Errorf(mq.ConnectionForced, "expired").WithCause(mq.LoginExpired))
		}, wire.MaximumConnectTime},
	} {
		t.Run(name, func(t *testing.T) {
			for _, v := range []wire.Version{wire.V311, wire.V5} {
				withFixture(t, Config{}, func(f *fixture) {
					c := f.connect(v, wire.Connect{})
					synctest.Wait()
					tt.cause(f)
					c.expectClose(tt.want)
					f.expectEvents("close")
				})
			}
		})
	}
}

func TestTakeoverHonoursPacketsUnderWay(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		c := f.connect(wire.V5, wire.Connect{})
		f.broker.connects[0].Ended(core.TakenOver)
		time.Sleep(takeoverGrace / 2)
		c.send(publishTo("a", 0, 0), &wire.Disconnect{})
		c.expectEOF()
		if f.expectEvents("publish a", "close"); !f.broker.disconnects[0].DiscardWill {
			f.Error("the will is published despite the DISCONNECT")
		}
	})
}

func TestWillReachesBroker(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		properties := wire.Properties{}.WithInt(wire.WillDelayInterval, 7).WithString(wire.ContentType, "text/plain")
		f.connect(wire.V5, wire.Connect{Will: &wire.Will{Topic: "a.b/c", Payload: []byte("offline"), QoS: 2, Retain: true, Properties: properties}})
		will := f.broker.connects[0].Will
		if m := core.Decode(will.Content); will.Delay != 7*time.Second || m.Topic != "a.b/c" || string(m.Payload) != "offline" || m.QoS != 2 || !m.Retain || m.ContentType != "text/plain" {
			f.Errorf("will %+v after %v", m, will.Delay)
		}
	})
}

func TestListsAndCounters(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		for i, tt := range []struct {
			version     wire.Version
			name, label string
		}{{wire.V31, "MQTT 3-1", "mqtt310"}, {wire.V311, "MQTT 3-1-1", "mqtt311"}, {wire.V5, "MQTT 5-0", "mqtt50"}} {
			c := f.connect(tt.version, wire.Connect{})
			c.send(publishTo("a", 1, 1))
			c.expectAck(wire.TypePuback, 1, wire.Success)
			info, stats := f.server.Connections()[i], f.server.Stats()
			if part := stats.Parts[tt.label]; info.Protocol != tt.name || info.ClientID != "c" || part.Published != 1 || part.Confirmed != 1 || stats.Published != uint64(i+1) {
				f.Errorf("%s: listed as %+v, counted as %+v", tt.name, info, part)
			}
		}
	})
}
