package dial

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"warren/amqp/client"
	"warren/amqp/wire"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/mq"
)

// greetingNetwork connects to a server in memory, which announces its properties and completes the handshake.
type greetingNetwork struct{ properties mq.Table }

func (n greetingNetwork) Dial(context.Context, string) (net.Conn, error) {
	clientEnd, serverEnd := net.Pipe()
	frames := wire.AppendMethod(nil, 0, &wire.ConnectionStart{Mechanisms: "PLAIN", ServerProperties: n.properties})
	frames = wire.AppendMethod(frames, 0, &wire.ConnectionTune{})
	frames = wire.AppendMethod(frames, 0, &wire.ConnectionOpenOk{})

	go func() { _, _ = io.Copy(io.Discard, serverEnd) }()
	go func() { _, _ = serverEnd.Write(frames) }()
	return clientEnd, nil
}

func warrenWith(names ...string) mq.Table {
	var capabilities mq.Table
	for _, name := range names {
		capabilities = append(capabilities, mq.Field{Key: name, Value: true})
	}
	return mq.Table{{Key: "warren_version", Value: "0.0.0"}, {Key: "capabilities", Value: capabilities}}
}

func TestLinkRefusesOnlyOldWarren(t *testing.T) {
	for name, c := range map[string]struct {
		server  mq.Table
		refused bool
	}{
		"RabbitMQ":         {mq.Table{{Key: "product", Value: "RabbitMQ"}}, false},
		"the last release": {warrenWith(wire.LinkCapability, wire.EvidenceCapability, wire.EncodingCapability), false},
		"without AMQP 1.0": {warrenWith(wire.LinkCapability, wire.EvidenceCapability), true},
		"without evidence": {warrenWith(wire.LinkCapability), true},
		"without links":    {warrenWith(), true},
	} {
		simtime.Test(t, func(t *testing.T) {
			d := newDialer(Rules{})
			d.Network = greetingNetwork{c.server}

			err := tryDial(t, d, "", "amqp://127.0.0.1")
			if refused := errors.Is(err, client.ErrOldWarren); refused != c.refused {
				t.Fatalf("%s: got %v", name, err)
			}
			if c.refused {
				wantError(t, err, meta.UpgradeAdvice)
			} else {
				wantError(t, err, "")
			}
		})
	}
}

func TestOrdinaryClientConnectsToOldWarren(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		nc, _ := greetingNetwork{warrenWith()}.Dial(t.Context(), "")
		c, err := client.Open(t.Context(), nc, client.Config{Ordinary: true})
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	})
}
