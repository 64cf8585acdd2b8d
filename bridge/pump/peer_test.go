package pump

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/client"
	"warren/amqp/wire"
	"warren/bridge"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// fakeBroker is a scripted broker. It responds to requests, and records all other methods. The pump's own
// channel has the number 1.
type fakeBroker struct {
	out chan []byte
	nc  net.Conn

	mu           sync.Mutex
	events       []string
	published    []mq.Content
	bytesSent    int // bytes that the pump has read
	queueLength  uint32
	noConsumers  bool
	isStream     bool   // the queue refuses basic.get
	notFoundText string // the text with which a passive declaration is refused
}

func newFakeBroker(t *testing.T, version string, properties ...mq.Field) (*fakeBroker, *client.Conn) {
	clientEnd, serverEnd := net.Pipe()
	p := &fakeBroker{out: make(chan []byte, 1000), nc: serverEnd}
	p.send(0, &wire.ConnectionStart{Mechanisms: "PLAIN", ServerProperties: append(mq.Table{{Key: "version", Value: version}}, properties...)})
	go p.readLoop()
	go func() {
		for {
			select {
			case frames := <-p.out:
				n, _ := serverEnd.Write(frames)
				p.withLock(func() { p.bytesSent += n })
			case <-t.Context().Done():
				return
			}
		}
	}()
	t.Cleanup(func() { serverEnd.Close() })
	c, err := client.Open(t.Context(), clientEnd, client.Config{Heartbeat: -1})
	if err != nil {
		t.Fatal(err)
	}
	return p, c
}

func (p *fakeBroker) withLock(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *fakeBroker) send(channel uint16, m wire.Method) { p.out <- wire.AppendMethod(nil, channel, m) }

func (p *fakeBroker) sendContent(m wire.Method, c mq.Content) {
	frames := wire.AppendHeader(wire.AppendMethod(nil, 1, m), 1, 60, uint64(len(c.Body())), c.Properties())
	p.out <- wire.AppendBody(frames, 1, c.Body(), wire.FrameMaxDefault)
}

func (p *fakeBroker) readLoop() {
	if _, err := io.ReadFull(p.nc, make([]byte, len(wire.ProtocolHeader))); err != nil {
		return
	}
	var exchange, key string
	for in := wire.NewReader(p.nc, wire.FrameMaxDefault); ; {
		f, err := in.Next()
		if err != nil {
			return
		}
		p.withLock(func() {
			switch f.Type {
			case wire.FrameHeader:
				_, _, properties, _ := wire.ParseHeader(f.Payload)
				p.published = append(p.published, mq.NewContent(exchange, key, properties, 0))
			case wire.FrameBody:
				if last := &p.published[len(p.published)-1]; len(f.Payload) < 100 {
					*last = append(*last, f.Payload...)
				}
			case wire.FrameMethod:
				m, _ := wire.ParseMethod(f.Payload)
				if publish, ok := m.(*wire.BasicPublish); ok {
					exchange, key = string(publish.Exchange), string(publish.RoutingKey)
					if publish.Mandatory {
						p.events = append(p.events, "mandatory")
					}
				} else if response := p.handle(m); response != nil {
					p.send(f.Channel, response)
				}
			}
		})
	}
}

func (p *fakeBroker) handle(m wire.Method) wire.Method {
	recordSettlement := func(verb string, tag uint64, multiple bool) {
		p.events = append(p.events, verb+map[bool]string{false: " ", true: " .."}[multiple]+fmt.Sprint(tag))
	}
	switch m := m.(type) {
	case *wire.ConnectionStartOk:
		return &wire.ConnectionTune{}
	case *wire.ConnectionOpen:
		return &wire.ConnectionOpenOk{}
	case *wire.ConnectionClose:
		return &wire.ConnectionCloseOk{}
	case *wire.ChannelOpen:
		return &wire.ChannelOpenOk{}
	case *wire.ConfirmSelect:
		return &wire.ConfirmSelectOk{}
	case *wire.LinkIdentify:
		return &wire.LinkIdentifyOk{}
	case *wire.LinkDeduplicate:
		return &wire.LinkDeduplicateOk{}
	case *wire.TxSelect:
		return &wire.TxSelectOk{}
	case *wire.TxCommit: // the test sends the response itself
		p.events = append(p.events, "commit")
	case *wire.BasicQos:
		return &wire.BasicQosOk{}
	case *wire.QueueDeclare:
		if m.Passive && p.notFoundText != "" {
			return &wire.ChannelClose{ReplyCode: mq.NotFound, ReplyText: "NOT_FOUND - " + p.notFoundText}
		}
		if p.noConsumers {
			return &wire.QueueDeclareOk{MessageCount: p.queueLength}
		}
		return &wire.QueueDeclareOk{MessageCount: p.queueLength, ConsumerCount: 1}
	case *wire.BasicGet:
		if p.isStream {
			return &wire.ChannelClose{ReplyCode: mq.NotImplemented, ReplyText: "NOT_IMPLEMENTED - basic.get not supported by stream queues"}
		}
		return &wire.BasicGetEmpty{}
	case *wire.QueueDelete:
		p.events = append(p.events, "delete")
		return &wire.QueueDeleteOk{}
	case *wire.BasicConsume:
		p.events = append(p.events, "consume")
		return &wire.BasicConsumeOk{ConsumerTag: "tag"}
	case *wire.BasicCancel:
		p.events = append(p.events, "cancel")
		return &wire.BasicCancelOk{}
	case *wire.ChannelClose:
		p.events = append(p.events, "close")
		return &wire.ChannelCloseOk{}
	case *wire.BasicAck:
		recordSettlement("ack", m.DeliveryTag, m.Multiple)
	case *wire.BasicNack:
		recordSettlement(map[bool]string{false: "discard", true: "requeue"}[m.Requeue], m.DeliveryTag, m.Multiple)
	}
	return nil
}

// fixture runs a pump between two fake brokers, and serves as its bridge.Host.
type fixture struct {
	bridge.Host
	t                   *testing.T
	source, destination *fakeBroker
	lastDeliveryTag     uint64
	cancel              context.CancelFunc
	result              chan error

	mu           sync.Mutex
	lastProgress bridge.Progress
}

func (*fixture) View() (*meta.View, <-chan struct{}) { return new(meta.View), nil }

func (*fixture) Epoch() uint64 { return 1 }

func (f *fixture) Report(update func(*bridge.Progress)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	update(&f.lastProgress)
}

// withFixture runs a test in a synctest bubble. configure runs inside it, because it may create a channel.
func withFixture(t *testing.T, version string, configure func(*Config), test func(f *fixture), properties ...mq.Field) {
	simtime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f, ends := &fixture{t: t, cancel: cancel, result: make(chan error, 1)}, &Ends{}
		f.source, ends.Source = newFakeBroker(t, version, properties...)
		f.destination, ends.Destination = newFakeBroker(t, version, properties...)
		var cfg Config
		configure(&cfg)
		var wg sync.WaitGroup
		wg.Go(func() { f.result <- Run(ctx, f, ends, cfg) })
		defer ends.Close()
		defer wg.Wait()
		defer cancel()
		if cfg.Active == nil {
			f.expectSourceEvents("consume")
		}
		test(f)
	})
}

func withPump(t *testing.T, cfg Config, test func(f *fixture)) {
	withFixture(t, "4.3.0", func(c *Config) { *c = cfg }, test)
}

func newContent(body string, headers ...mq.Field) mq.Content {
	return format.Encode("x", "k", basic.Properties{Present: basic.HasHeaders, Headers: headers}, []byte(body))
}

func (f *fixture) deliverContent(c mq.Content, redelivered bool) {
	f.lastDeliveryTag++
	f.source.sendContent(&wire.BasicDeliver{DeliveryTag: f.lastDeliveryTag, Redelivered: redelivered, Exchange: c.Exchange(), RoutingKey: c.RoutingKey()}, c)
}

// deliver delivers one message for each letter.
func (f *fixture) deliver(bodies string) {
	for _, body := range bodies {
		f.deliverContent(newContent(string(body)), false)
	}
	synctest.Wait()
}

func (f *fixture) respond(m wire.Method) {
	synctest.Wait()
	f.destination.send(1, m)
	synctest.Wait()
}

func (f *fixture) confirm(seq uint64) { f.respond(&wire.BasicAck{DeliveryTag: seq, Multiple: true}) }

// warmUp forwards three messages, which grows the pump's window to four unconfirmed messages.
func (f *fixture) warmUp() {
	f.deliver("123")
	f.confirm(1)
	f.confirm(3)
	f.expectPublished("123")
	f.source.takeEvents()
	f.destination.takeEvents()
}

func (p *fakeBroker) takeEvents() (events []string) {
	synctest.Wait()
	p.withLock(func() { events, p.events = p.events, nil })
	return events
}

func (p *fakeBroker) takePublished() (all []mq.Content) {
	synctest.Wait()
	p.withLock(func() { all, p.published = p.published, nil })
	return all
}

// expectSourceEvents checks the source's events since the last call.
func (f *fixture) expectSourceEvents(want ...string) {
	f.t.Helper()
	if got := f.source.takeEvents(); !slices.Equal(got, want) {
		f.t.Fatalf("source events = %q, want %q", got, want)
	}
}

// expectPublished checks the bodies that have been published since the last call.
func (f *fixture) expectPublished(want string) {
	f.t.Helper()
	var got []byte
	for _, c := range f.destination.takePublished() {
		got = append(got, c.Body()...)
	}
	if string(got) != want {
		f.t.Fatalf("published %q, want %q", got, want)
	}
}

func (f *fixture) progress() bridge.Progress {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lastProgress
}

// expectError waits for Run to return an error that contains text.
func (f *fixture) expectError(text string) {
	f.t.Helper()
	select {
	case err := <-f.result:
		if err == nil || !strings.Contains(err.Error(), text) {
			f.t.Fatalf("Run returned %v, want %q", err, text)
		}
	case <-time.After(time.Hour):
		f.t.Fatal("Run did not return")
	}
}
