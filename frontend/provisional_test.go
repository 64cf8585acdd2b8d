package frontend_test

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
	"warren/test/sim/network"
)

// crowd is more than a node has places for provisional connections.
const crowd = 200

func withBackstop(t *testing.T, test func(t *testing.T, s *frontendtest.Server, b *budget.Backstop, connect func() *client)) {
	simtime.Test(t, func(t *testing.T) {
		host, memory := network.New(1).Host(1), budget.New(0)
		ln, err := host.Listen(t.Context(), netip.AddrPortFrom(network.Address(1), 5672).String())
		if err != nil {
			t.Fatal(err)
		}
		config := frontend.Config{Budget: memory, CloseTimeout: time.Second}
		s := frontendtest.Serve(t, frontendtest.New(), config, lineProtocol{}, func(tcp net.Listener) net.Listener { tcp.Close(); return ln })
		test(t, s, memory.Backstop(), func() *client {
			nc, err := host.Dial(t.Context(), s.Addr)
			if err != nil {
				t.Fatal(err)
			}
			return newClient(t, nc).loginAndOpen()
		})
	})
}

func TestExhaustedNodeKeepsPlacesForConsumers(t *testing.T) {
	withBackstop(t, func(t *testing.T, s *frontendtest.Server, b *budget.Backstop, connect func() *client) {
		regular := connect()
		b.SetExhausted(true)
		consumer := connect().mustRun("consume a")
		for range crowd {
			connect()
		}
		connect().mustRun("consume b")
		consumer.mustRun("consume c")
		regular.mustRun("publish m")
		open := len(s.Connections())
		if open > crowd/2 {
			t.Errorf("%d connections are open", open)
		}
	})
}

func TestLeakedConsumersDoNotKeepAllPlaces(t *testing.T) {
	withBackstop(t, func(_ *testing.T, _ *frontendtest.Server, b *budget.Backstop, connect func() *client) {
		b.SetExhausted(true)
		for range crowd {
			connect().mustRun("consume a")
		}
	})
}

func TestEngagedBackstopSlowsNewConnectionsAndClosesNone(t *testing.T) {
	withBackstop(t, func(t *testing.T, s *frontendtest.Server, b *budget.Backstop, connect func() *client) {
		b.Engage()
		start := time.Now()
		for range crowd {
			connect()
		}
		open, took := len(s.Connections()), time.Since(start)
		if open != crowd || took < 10*time.Second {
			t.Errorf("%d connections are open after %v", open, took)
		}
	})
}

func TestConsumerDoesNotWaitLongBehindBlockedPublishers(t *testing.T) {
	withBackstop(t, func(t *testing.T, s *frontendtest.Server, b *budget.Backstop, connect func() *client) {
		b.Engage()
		s.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		for range crowd {
			connect().mustRun("publish m")
		}
		connect().mustRun("consume a")
		if s.ReplacedConnections() == 0 {
			t.Error("no blocked publisher was replaced")
		}
	})
}
