package upgrade

import (
	"bytes"
	"net"
	"testing"

	"warren/test/harness"
	"warren/test/harness/amqp10"
)

// checkAMQP10Message receives a message over AMQP 1.0, and compares its bare message with want.
func checkAMQP10Message(t *testing.T, n *harness.Node, queue string, want []byte) {
	c := dialAMQP10(t, n)
	source := amqp10.Composite(amqp10.Source, amqp10.Address("", queue))
	link := c.Session(0).AttachReceiver(source, amqp10.Settled, amqp10.First, nil)
	c.await(amqp10.Attach)
	link.Grant(1, false)
	m, err := amqp10.ParseMessage(c.await(amqp10.Transfer).Message)
	if err != nil || !bytes.Equal(m.Bare, want) {
		t.Errorf("bare message = %q, %v; want %q", m.Bare, err, want)
	}
}

type amqp10Client struct {
	*amqp10.Conn
	t      testing.TB
	socket net.Conn
}

func dialAMQP10(t testing.TB, n *harness.Node) *amqp10Client {
	t.Helper()
	socket := dial(t, n.AMQP())
	conn, err := amqp10.Connect(socket, amqp10.Options{
		VHost:    "/",
		User:     "guest",
		Password: "guest",
		FrameMax: 64 << 10,
		Window:   16,
	})
	if err != nil {
		t.Fatalf("connect over AMQP 1.0: %v", err)
	}
	return &amqp10Client{Conn: conn, t: t, socket: socket}
}

// await exchanges frames until the node sends a performative, and returns its frame.
func (c *amqp10Client) await(performative uint64) *amqp10.Frame {
	c.t.Helper()
	for {
		if _, err := c.socket.Write(c.TakeOutput(nil)); err != nil {
			c.t.Fatal(err)
		}
		f, err := c.Read()
		if err != nil {
			c.t.Fatal(err)
		}
		if err := c.Track(f); err != nil {
			c.t.Fatal(err)
		}
		switch f.Code {
		case performative:
			return f
		case amqp10.Detach, amqp10.End, amqp10.Close:
			c.t.Fatalf("the node ended the link: %v", f.Error())
		}
	}
}
