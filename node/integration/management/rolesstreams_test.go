package management

import (
	"net"
	"strings"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/nodetest"
)

// openStreamClient opens a stream protocol connection with a publisher and a subscription. The scope's stream
// then has a message and a stored offset.
func (b *rolesFixture) openStreamClient(p scope) net.Conn {
	b.T.Helper()
	must := func(_ any, err error) {
		b.T.Helper()
		if err != nil {
			b.T.Fatal(err)
		}
	}
	conn, err := net.Dial("tcp", b.Stream)
	must(conn, err)
	b.T.Cleanup(func() { conn.Close() })
	c, err := wire.Connect(conn, p.vhost+"-client", p.vhost+"-client", p.vhost)
	must(c, err)
	stream, name := p.firstPrefix+".s", p.firstPrefix+".name"
	must(c.Call(&wire.DeclarePublisher{Stream: stream, Reference: name}))
	must(nil, c.Send(
		&wire.Publish{Entries: []mq.StreamEntry{{ID: 1, Entry: chunk.AppendEntry(nil, []byte(p.firstPrefix+".text"))}}},
		&wire.StoreOffset{Stream: stream, Reference: name}))
	must(c.Call(&wire.QueryOffset{Stream: stream, Reference: name}))
	must(c.Call(&wire.Subscribe{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Credit: 1}))
	nodetest.Await(b.T, "the confirm", func() bool {
		return strings.Contains(b.mustSend("GET", "/api/stream/publishers/"+p.vhost+"/"+stream, ""), `"confirmed":1`)
	})
	return conn
}

func streamConnectionName(c net.Conn) string {
	if c == nil {
		return "none"
	}
	return c.LocalAddr().String() + " -> " + c.RemoteAddr().String()
}

// forgetClosedStreamClient waits until a stream protocol connection that an attempt has closed is gone, and
// removes it from the fixture.
func (b *rolesFixture) forgetClosedStreamClient(a attempt) {
	if a.path == "/api/connections/{name}" {
		return
	}
	nodetest.Await(b.T, "the connection of the stream protocol to close", func() bool {
		return b.send("guest", "GET", b.expand("/api/stream/connections/{vhost}/{connection}", a.scope), "").status == 404
	})
	delete(b.streams, a.firstPrefix)
}
