package amqp_test

import (
	"testing"

	"warren/amqp"
	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// openAsLink connects and opens channel 1. It reports whether the server announced the link extension.
func openAsLink(t *testing.T, lineage string, clientAnnounces bool) (*amqptest.Client, bool) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{AMQP: amqp.Config{Lineage: lineage}})
	c.Write([]byte(wire.ProtocolHeader))
	capabilities, _ := amqptest.Expect[wire.ConnectionStart](c).ServerProperties.Get("capabilities")
	_, serverAnnounced := capabilities.(mq.Table).Get(wire.LinkCapability)
	clientProperties := mq.Table{{Key: "capabilities", Value: mq.Table{{Key: wire.LinkCapability, Value: clientAnnounces}}}}
	c.Send(0, &wire.ConnectionStartOk{ClientProperties: clientProperties, Mechanism: "PLAIN", Response: "\x00guest\x00guest"})
	amqptest.Expect[wire.ConnectionTune](c)
	c.Send(0, &wire.ConnectionTuneOk{})
	c.Send(0, &wire.ConnectionOpen{VirtualHost: "/"})
	amqptest.Expect[wire.ConnectionOpenOk](c)
	c.Send(1, &wire.ChannelOpen{})
	amqptest.Expect[wire.ChannelOpenOk](c)
	return c, serverAnnounced
}

// The server announces the extension only if Config.Lineage is set, because identities are made from it.
func TestLinkExtensionRequiresBothPeers(t *testing.T) {
	for lineage, clientAnnounces := range map[string]bool{"": true, "c1": false} {
		c, serverAnnounced := openAsLink(t, lineage, clientAnnounces)
		if serverAnnounced != (lineage != "") {
			t.Errorf("lineage %q: extension announced = %v", lineage, serverAnnounced)
		}
		c.Send(1, &wire.LinkDeduplicate{Keys: 1})
		c.ExpectClose(0, mq.CommandInvalid)
	}
}

func TestLinkKeyRequiresValidWindow(t *testing.T) {
	for _, m := range []wire.Method{&wire.LinkDeduplicate{}, &wire.LinkDeduplicate{Keys: mq.ClaimKeysMax + 1}, &wire.LinkMark{Key: [16]byte{1}}} {
		c, _ := openAsLink(t, "c1", true)
		c.Send(1, m)
		c.ExpectClose(1, mq.PreconditionFailed)
	}
}
