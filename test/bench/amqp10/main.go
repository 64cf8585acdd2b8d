// Amqp10 measures the rate of a quorum queue over AMQP 1.0, on Warren or on RabbitMQ:
//
//	go run ./test/bench/amqp10 HOST:PORT...
//
// Publishers connect to the first address, and consumers to the last. The queue is declared through the first.
// Each message is durable, and is accepted by the broker and then by a consumer.
package main

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/amqp10"
)

const (
	frameMax    = 128 << 10
	window      = 1 << 30
	warmUp      = 2 * time.Second
	dialTimeout = 10 * time.Second
)

type benchmark struct {
	user, password, queue       string
	publishers, consumers, size int
	unsettledMax, credit        uint
	duration                    time.Duration

	accepted, delivered atomic.Int64
}

func main() {
	b := &benchmark{queue: fmt.Sprint("bench-amqp10-", time.Now().UnixNano())}
	flag.StringVar(&b.user, "user", "guest", "the user")
	flag.StringVar(&b.password, "password", "guest", "the user's password")
	flag.IntVar(&b.publishers, "publishers", 1, "publisher connections")
	flag.IntVar(&b.consumers, "consumers", 1, "consumer connections")
	flag.IntVar(&b.size, "size", 1000, "bytes in a body")
	flag.UintVar(&b.unsettledMax, "unsettled", 1000, "messages of a publisher that await their outcomes")
	flag.UintVar(&b.credit, "credit", 1000, "link credit of a consumer")
	flag.DurationVar(&b.duration, "time", 10*time.Second, "duration of the measurement")
	flag.Parse()
	if err := b.run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "amqp10:", err)
		os.Exit(1)
	}
}

func (b *benchmark) run(addresses []string) (err error) {
	if len(addresses) == 0 {
		return errors.New("name at least one address, such as localhost:5672")
	}
	admin, err := amqp091.Dial((&url.URL{Scheme: "amqp", User: url.UserPassword(b.user, b.password), Host: addresses[0]}).String())
	if err != nil {
		return err
	}
	defer admin.Close()
	channel, err := admin.Channel()
	if err != nil {
		return err
	}
	if _, err := channel.QueueDeclare(b.queue, true, false, false, false, amqp091.Table{"x-queue-type": "quorum"}); err != nil {
		return err
	}
	defer func() {
		_, deleteErr := channel.QueueDelete(b.queue, false, false, false)
		err = errors.Join(err, deleteErr)
	}()

	failed := make(chan error, b.publishers+b.consumers)
	for range b.consumers {
		go func() { failed <- b.serve(addresses[len(addresses)-1], b.newConsumer) }()
	}
	for range b.publishers {
		go func() { failed <- b.serve(addresses[0], b.newPublisher) }()
	}
	for _, period := range []time.Duration{warmUp, b.duration} {
		b.accepted.Store(0)
		b.delivered.Store(0)
		select {
		case err := <-failed:
			return err
		case <-time.After(period):
		}
	}
	seconds := b.duration.Seconds()
	fmt.Printf("%s: %.0f messages/s accepted, %.0f delivered\n", admin.Properties["product"], float64(b.accepted.Load())/seconds, float64(b.delivered.Load())/seconds)
	return nil
}

// client handles the frames of one link. respond runs whenever the connection has handled all frames so far.
type client struct {
	handle  func(*amqp10.Frame) error
	respond func()
}

// respondingSocket writes a client's output before each read, which may block.
type respondingSocket struct {
	net.Conn
	appendOutput func([]byte) []byte // nil during the handshake
	output       []byte
}

func (s *respondingSocket) Read(p []byte) (int, error) {
	if s.appendOutput != nil {
		if s.output = s.appendOutput(s.output[:0]); len(s.output) > 0 {
			if _, err := s.Write(s.output); err != nil {
				return 0, err
			}
		}
	}
	return s.Conn.Read(p)
}

// serve runs a client until it fails.
func (b *benchmark) serve(address string, newClient func(*amqp10.Session) client) error {
	nc, err := net.DialTimeout("tcp", address, dialTimeout)
	if err != nil {
		return err
	}
	defer nc.Close()
	socket := &respondingSocket{Conn: nc}
	conn, err := amqp10.Connect(socket, amqp10.Options{VHost: "/", User: b.user, Password: b.password, FrameMax: frameMax, Window: window})
	if err != nil {
		return err
	}
	c := newClient(conn.Session(0))
	socket.appendOutput = func(dst []byte) []byte {
		c.respond()
		return conn.TakeOutput(dst)
	}
	for {
		f, err := conn.Read()
		if err != nil {
			return err
		}
		if f.Code == amqp10.Detach || f.Code == amqp10.End || f.Code == amqp10.Close {
			return f.Error()
		}
		if err := conn.Track(f); err != nil {
			return err
		}
		if err := c.handle(f); err != nil {
			return err
		}
	}
}

func (b *benchmark) newPublisher(s *amqp10.Session) client {
	link := s.AttachSender(amqp10.Composite(amqp10.Target, amqp10.Address("", b.queue)), amqp10.Unsettled)
	message := amqp10.Append(nil, amqp10.Composite(amqp10.Header, true), amqp10.Described{Code: amqp10.Data, Value: make([]byte, b.size)})
	begin := func(uint32) ([]byte, any) { return message, nil }
	var unsettled uint
	return client{
		handle: func(f *amqp10.Frame) error {
			if f.Code != amqp10.Disposition {
				return nil
			}
			if outcome := amqp10.CodeOf(f.Fields[4]); outcome != amqp10.Accepted {
				return fmt.Errorf("a message has the outcome %#x", outcome)
			}
			first, last := f.Range()
			unsettled -= uint(last - first + 1)
			b.accepted.Add(int64(last - first + 1))
			return nil
		},
		respond: func() {
			for ; unsettled < b.unsettledMax; unsettled++ {
				link.Send(false, begin)
			}
		},
	}
}

func (b *benchmark) newConsumer(s *amqp10.Session) client {
	link := s.AttachReceiver(amqp10.Composite(amqp10.Source, amqp10.Address("", b.queue)), amqp10.Unsettled, amqp10.First, nil)
	var last, unsettled uint32
	return client{
		handle: func(f *amqp10.Frame) error {
			if f.Message != nil {
				last, unsettled = f.DeliveryID, unsettled+1
			}
			return nil
		},
		respond: func() {
			if unsettled > 0 {
				s.Dispose(last-unsettled+1, last, true, amqp10.Composite(amqp10.Accepted))
				b.delivered.Add(int64(unsettled))
				unsettled = 0
			}
			if link.Attached && uint(link.Credit()) <= b.credit/2 {
				link.Grant(uint32(b.credit), false)
			}
		},
	}
}
