package stomp_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/stomp"
	"warren/internal/simtime"
)

// webPipe is a fake WebSocket transport. Each read by its peer returns the bytes of one write.
type webPipe struct{ net.Conn }

func (webPipe) TransportName() string               { return "Web" }
func (webPipe) Handshake(context.Context) error     { return nil }
func (webPipe) Credentials() (string, string, bool) { return "guest", "guest", true }

func TestTransportLoginAndOneFramePerWrite(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		server := frontend.New(frontendtest.New(), frontend.Config{}, slog.New(slog.DiscardHandler))
		c, accepted := net.Pipe()
		var running sync.WaitGroup
		defer running.Wait()
		defer c.Close()
		running.Go(func() { server.ServeConn(t.Context(), webPipe{accepted}, stomp.New(stomp.Config{})) })
		running.Go(func() {
			_, _ = io.WriteString(c, encodeFrame("CONNECT", "", "login:ignored", "passcode:wrong")+encodeFrame("SUBSCRIBE", "", "destination:q")+
				strings.Repeat(encodeFrame("SEND", strings.Repeat("x", 40), "destination:q", "receipt:r"), 10))
		})
		message := make([]byte, 1<<16)
		for i := range 21 {
			synctest.Wait() // all responses are queued
			got := string(message[:must(c.Read(message))])
			if strings.Count(got, "\x00") != 1 || !strings.HasSuffix(got, "\x00\n") || strings.HasPrefix(got, "ERROR") {
				t.Fatalf("write %d is %q, want one frame", i, got)
			}
		}
		checkEqual(t, "protocol", server.Connections()[0].Protocol, "Web STOMP 1.0")
	})
}
