package v10

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

// pipeServer serves connections over pipes, for a broker that has the queue q.
type pipeServer struct {
	*frontend.Server
	t        *testing.T
	broker   *frontendtest.Broker
	protocol *Protocol
	conns    sync.WaitGroup
}

// runWithServer runs a test in a synctest bubble, and fails it if a connection panics.
func runWithServer(t *testing.T, shared frontend.Config, config Config, test func(t *testing.T, s *pipeServer)) {
	simtime.Test(t, func(t *testing.T) {
		s := &pipeServer{t: t, broker: frontendtest.New(), protocol: New(func() Config { return config })}
		s.Server = frontend.New(s.broker, shared, slog.New(slog.DiscardHandler))
		admin, _ := s.broker.Open(t.Context(), mq.User{}, "/", nil)
		if _, err := admin.Change(t.Context(), mq.QueueDeclare{Name: "q"}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if s.conns.Wait(); s.Stats().Crashes > 0 {
				t.Error("a connection panicked")
			}
		})
		test(t, s)
	})
}

func (s *pipeServer) dial() net.Conn {
	server, client := net.Pipe()
	s.conns.Go(func() { s.ServeConn(context.Background(), server, s.protocol) })
	s.t.Cleanup(func() { client.Close() })
	return client
}

func wantCondition(t *testing.T, err error, condition string) {
	t.Helper()
	if e, ok := errors.AsType[*wire.Error](err); !ok || e == nil || e.Condition != condition {
		t.Fatalf("got %v, want %s", err, condition)
	}
}

// awaitClose returns the error of the server's close, after any other frames.
func awaitClose(c *v10test.Client) error {
	for {
		f, err := c.Next()
		if closed, ok := f.Body.(*wire.Close); ok {
			return closed.Error
		} else if err != nil {
			return err
		}
	}
}

func TestHeaderWithoutSASLGetsTheSASLHeader(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		for _, header := range []string{wire.ProtocolHeader, "AMQP\x02\x01\x00\x00", "AMQP\x03\x01\x00\x01"} {
			nc := s.dial()
			_, _ = io.WriteString(nc, header)
			if got, _ := io.ReadAll(nc); string(got) != wire.SASLHeader {
				t.Errorf("%q got the response %q", header, got)
			}
		}
	})
}

func TestSASLMechanisms(t *testing.T) {
	const amqplain = "\x05LOGINS\x00\x00\x00\x03ann\x08PASSWORDS\x00\x00\x00\x03ann"
	anonymous := &frontend.AnonymousLogin{User: "visitor", Password: "visitor"}
	for name, c := range map[string]struct {
		config              frontend.Config
		mechanism, response string
		wantUser            string
	}{
		"PLAIN":                      {mechanism: "PLAIN", response: "\x00ann\x00ann", wantUser: "ann"},
		"AMQPLAIN":                   {mechanism: "AMQPLAIN", response: amqplain, wantUser: "ann"},
		"wrong password":             {mechanism: "PLAIN", response: "\x00ann\x00bob"},
		"malformed":                  {mechanism: "PLAIN", response: "ann"},
		"not configured":             {frontend.Config{Mechanisms: []string{"PLAIN"}}, "AMQPLAIN", amqplain, ""},
		"EXTERNAL without TLS":       {frontend.Config{Mechanisms: []string{"EXTERNAL"}}, "EXTERNAL", "guest", ""},
		"ANONYMOUS by default":       {mechanism: "ANONYMOUS"},
		"ANONYMOUS only listed":      {frontend.Config{Mechanisms: []string{"ANONYMOUS", "PLAIN"}}, "ANONYMOUS", "", ""},
		"ANONYMOUS turned on":        {frontend.Config{Anonymous: anonymous}, "ANONYMOUS", "trace", "visitor"},
		"ANONYMOUS not listed":       {frontend.Config{Anonymous: anonymous, Mechanisms: []string{"PLAIN"}}, "ANONYMOUS", "", ""},
		"ANONYMOUS with a bad login": {frontend.Config{Anonymous: &frontend.AnonymousLogin{User: "a", Password: "b"}}, "ANONYMOUS", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			runWithServer(t, c.config, Config{}, func(t *testing.T, s *pipeServer) {
				err := v10test.NewClient(s.dial()).Handshake(v10test.Login{Mechanism: c.mechanism, Response: []byte(c.response)})
				if c.wantUser == "" {
					if err != v10test.SASLError(wire.SASLAuth) {
						t.Errorf("got %v, want a refusal", err)
					}
				} else if all := s.Connections(); err != nil || all[0].User != c.wantUser || all[0].Mechanism != c.mechanism {
					t.Errorf("got %+v, %v", all, err)
				}
			})
		})
	}
}

func TestPlainWithoutInitialResponseGetsAChallenge(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		c := v10test.NewClient(s.dial())
		if offered, err := c.Mechanisms(); !slices.Equal(offered, []string{"PLAIN", "AMQPLAIN"}) {
			t.Fatal(offered, err)
		}
		_ = c.Send(0, &wire.SASLInit{Mechanism: "PLAIN"}, nil)
		if _, err := v10test.Await[*wire.SASLChallenge](c); err != nil {
			t.Fatal(err)
		}
		_ = c.Send(0, &wire.SASLResponse{Response: []byte("\x00ann\x00ann")}, nil)
		if outcome, err := v10test.Await[*wire.SASLOutcome](c); err != nil || outcome.Code != wire.SASLOK {
			t.Fatal(outcome, err)
		}
	})
}

func TestPipelinedHandshake(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		c := v10test.NewClient(s.dial())
		_, _ = c.Write(slices.Concat([]byte(wire.SASLHeader), encodeFrame(0, &wire.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00a\x00a")}),
			[]byte(wire.ProtocolHeader), encodeFrame(0, &wire.Open{}), encodeFrame(0, &wire.Begin{}), encodeFrame(0, &wire.Close{})))
		if got, _ := io.ReadAll(c.Conn); !bytes.HasSuffix(got, encodeFrame(0, &wire.Close{})) || s.Stats().ChannelsClosed != 1 {
			t.Errorf("got %q", got)
		}
	})
}

func TestOpenAnnouncesLimitsAndVersion(t *testing.T) {
	runWithServer(t, frontend.Config{Node: "n1"}, Config{}, func(t *testing.T, s *pipeServer) {
		open := v10test.Connect(t, s.dial(), v10test.Login{VHost: "/"}).Open
		if open.MaxFrameSize != 131072 || open.ChannelMax != 63 || open.IdleTimeoutMs != 30_000 || !open.OfferedCapabilities.HasSymbol("ANONYMOUS-RELAY") {
			t.Errorf("got %+v", open)
		}
		for key, want := range map[string]string{"product": "RabbitMQ", "version": mq.RabbitMQVersion, "information": "Warren", "node": "n1"} {
			if got := open.Properties.Lookup(key); !got.EqualsText(want) {
				t.Errorf("%s is %q, want %q", key, got.Data, want)
			}
		}
	})
}

func TestRefusedOpen(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		for condition, open := range map[string]*wire.Open{
			wire.FrameSizeTooSmall: {MaxFrameSize: 511},
			wire.NotAllowed:        {IdleTimeoutMs: 10},
			wire.NotImplemented:    {Properties: codec.ValueOf(amqp10.AppendArguments(nil, mq.Table{{Key: soleConnectionPolicy, Value: uint32(0)}}))},
			wire.InvalidField:      {ContainerID: strings.Repeat("x", nameBytesMax+1)},
		} {
			wantCondition(t, v10test.NewClient(s.dial()).Handshake(v10test.Login{Open: open}), condition)
		}
	})
}

func TestRefusedVHostClosesTheSocketWithoutAFrame(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		err := v10test.NewClient(s.dial()).Handshake(v10test.Login{VHost: "other"})
		if !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want EOF", err)
		}
	})
}

func TestBadInputBeforeLoginFailsAtOnce(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		start := time.Now()
		for name, input := range map[string][]byte{
			"oversized frame": []byte("\x00\x00\x20\x01\x02\x01\x00\x00"),
			"no performative": []byte("\x00\x00\x00\x09\x02\x01\x00\x00\xff"),
			"open":            encodeFrame(0, &wire.Open{}),
		} {
			c := v10test.NewClient(s.dial())
			_, _ = c.Mechanisms()
			_, _ = c.Write(input)
			if outcome, err := v10test.Await[*wire.SASLOutcome](c); err != nil || outcome.Code != wire.SASLAuth || time.Since(start) > 0 {
				t.Errorf("%s: got %+v, %v after %v", name, outcome, err, time.Since(start))
			}
		}
	})
}

func TestHeartbeatsDoNotExtendTheHandshake(t *testing.T) {
	runWithServer(t, frontend.Config{HandshakeTimeout: 5 * time.Second}, Config{}, func(t *testing.T, s *pipeServer) {
		c := v10test.NewClient(s.dial())
		_, _ = c.Mechanisms()
		for range 6 {
			_, _ = c.Write([]byte(wire.Heartbeat))
			time.Sleep(time.Second)
		}
		if n := s.Stats().Connections; n != 0 {
			t.Errorf("%d connections are open", n)
		}
	})
}

func deeplyNestedMap() codec.Value {
	b := []byte{codec.Null}
	for range 1000 {
		m, start := codec.Begin(nil, codec.Map)
		b = codec.Finish(append(codec.AppendSymbol(m, "k"), b...), start, 2)
	}
	return codec.ValueOf(b)
}

func TestBadFrameClosesTheConnection(t *testing.T) {
	for name, c := range map[string]struct {
		input     []byte
		condition string
	}{
		"oversized":         {[]byte("\x7f\xff\xff\xff\x02\x00\x00\x00"), wire.FramingError},
		"SASL frame":        {encodeFrame(0, &wire.SASLInit{}), wire.FramingError},
		"no performative":   {[]byte("\x00\x00\x00\x09\x02\x00\x00\x00\xff"), wire.DecodeError},
		"deep nesting":      {encodeFrame(0, &wire.Attach{Properties: deeplyNestedMap()}), wire.DecodeError},
		"second open":       {encodeFrame(0, &wire.Open{}), wire.IllegalState},
		"second begin":      {encodeFrame(0, &wire.Begin{}), wire.IllegalState},
		"no session":        {encodeFrame(1, &wire.Flow{}), wire.IllegalState},
		"too many sessions": {encodeFrame(2, &wire.Begin{}), wire.FramingError},
		"too many links":    {encodeFrame(0, &wire.Attach{Handle: 2}), wire.FramingError},
	} {
		t.Run(name, func(t *testing.T) {
			runWithServer(t, frontend.Config{}, Config{SessionMax: 2, LinkMax: 2}, func(t *testing.T, s *pipeServer) {
				client, start := v10test.Begin(t, s.dial()).Client, time.Now()
				_, _ = client.Write(c.input)
				if wantCondition(t, awaitClose(client), c.condition); time.Since(start) > 0 {
					t.Errorf("closed after %v", time.Since(start))
				}
			})
		})
	}
}

func TestHeartbeatsAndIdleTimeout(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{Heartbeat: 10 * time.Second}, func(t *testing.T, s *pipeServer) {
		c := v10test.Connect(t, s.dial(), v10test.Login{Open: &wire.Open{IdleTimeoutMs: 2000}})
		for start, last := time.Now(), time.Now(); ; last = time.Now() {
			f, err := c.NextOrHeartbeat()
			if err != nil || time.Since(last) >= 2*time.Second {
				t.Fatalf("got %v after a silence of %v", err, time.Since(last))
			}
			if closed, ok := f.Body.(*wire.Close); ok {
				if wantCondition(t, closed.Error, wire.ResourceLimitExceeded); time.Since(start) < 30*time.Second {
					t.Errorf("closed after %v", time.Since(start))
				}
				return
			}
		}
	})
}

func TestErrorFitsTheClientsFrames(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		c := v10test.Connect(t, s.dial(), v10test.Login{Open: &wire.Open{MaxFrameSize: wire.FrameSizeMin}})
		s.Drain(strings.Repeat("é", 1000))
		closed, err := v10test.Await[*wire.Close](c)
		if err != nil || closed.Error.Condition != wire.ConnectionForced || len(encodeFrame(0, closed)) > wire.FrameSizeMin {
			t.Errorf("got %+v, %v", closed, err)
		}
	})
}

func TestClientThatDoesNotReadStopsTheReader(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		session := v10test.Begin(t, s.dial())
		const flows = 50_000
		_, _ = session.Client.Write(bytes.Repeat(encodeFrame(0, &wire.Flow{Echo: true}), flows))
		synctest.Wait()
		if received := s.Stats().BytesReceived; received > 1<<19 {
			t.Errorf("the server has read %d bytes of requests", received)
		}
	})
}

// FuzzConnection sends bytes after the handshake, and checks that the connection ends without a panic, with
// well-formed output, and without leaking channels, consumers or memory.
func FuzzConnection(f *testing.F) {
	terminus := wire.Terminus{Address: "/queues/q"}
	transfer := func(t wire.Transfer, payload []byte) []byte { return wire.AppendFrame(nil, 0, &t, payload) }
	f.Add(slices.Concat(
		encodeFrame(0, &wire.Begin{IncomingWindow: 1, HandleMax: 9}),
		encodeFrame(0, &wire.Attach{Name: "a", SenderSettleMode: wire.SenderMixed, Target: &wire.Target{Terminus: terminus}}),
		encodeFrame(0, &wire.Attach{Name: "b", Handle: 1, Role: wire.Receiver, Source: &wire.Source{Terminus: terminus}}),
		encodeFrame(0, &wire.Attach{Name: "c", Handle: 2, Target: &wire.Target{Coordinator: true}}),
		encodeFrame(0, &wire.Flow{IncomingWindow: 1, Handle: wire.Some(1), LinkCredit: wire.Some(5), Drain: true, Echo: true}),
		transfer(wire.Transfer{DeliveryID: wire.Some(0), More: true}, v10test.Data([]byte("a"))),
		transfer(wire.Transfer{}, v10test.Data([]byte("b"))),
		transfer(wire.Transfer{DeliveryID: wire.Some(1), Settled: true}, v10test.Data([]byte("c"))),
		transfer(wire.Transfer{DeliveryID: wire.Some(2), Handle: 2}, []byte("\x00\x53\x77\x00\x53\x31\x45")),
		transfer(wire.Transfer{DeliveryID: wire.Some(3), More: true}, nil),
		encodeFrame(0, &wire.Disposition{Role: wire.Receiver, Last: math.MaxUint32, Settled: true, State: wire.State{Kind: wire.Released}}),
		encodeFrame(0, &wire.Detach{Handle: 1}), encodeFrame(0, &wire.End{}), encodeFrame(0, &wire.Close{}),
	))
	f.Fuzz(func(t *testing.T, input []byte) {
		memory := budget.New(1 << 30)
		runWithServer(t, frontend.Config{Budget: memory}, Config{}, func(t *testing.T, s *pipeServer) {
			c := v10test.Connect(t, s.dial(), v10test.Login{})
			_ = c.SetReadDeadline(time.Time{})
			_, _ = c.Write(input)
			for {
				if _, err := c.Next(); errors.Is(err, io.EOF) {
					break
				} else if err != nil {
					t.Fatal(err)
				}
			}
			s.conns.Wait()
			if stats := s.Stats(); stats.Channels != 0 || stats.Consumers != 0 {
				t.Errorf("%d channels and %d consumers remain", stats.Channels, stats.Consumers)
			}
			for _, account := range memory.Usage() {
				if account.Used != 0 {
					t.Errorf("%v holds %d bytes", account.Holder, account.Used)
				}
			}
		})
	})
}
