package amqp_test

import (
	"context"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestListConnections(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	if got := s.Connections(); len(got) != 0 {
		t.Fatalf("Connections() = %v, want none", got)
	}
	handshakingClient := s.Dial(t) // never completes the handshake
	defer handshakingClient.Conn.Close()
	handshakingClient.Start("guest", "guest")
	properties := amqp091.NewConnectionProperties()
	properties.SetClientConnectionName("mole")
	client := must[*amqp091.Connection](t)(amqp091.DialConfig("amqp://guest:guest@"+s.Addr, amqp091.Config{Properties: properties, Heartbeat: 17e9}))
	defer client.Close()
	openChannel(t, client)
	ch := openChannel(t, client)
	testwait.For(t, "the connection to be listed with two channels", func() bool {
		got := s.Connections()
		return len(got) == 1 && got[0].Channels == 2
	})
	c := s.Connections()[0]
	if want := client.LocalAddr().String() + " -> " + s.Addr; c.Name != want {
		t.Errorf("name %q, want %q", c.Name, want)
	}
	if name, _ := c.ClientProperties.String("connection_name"); name != "mole" {
		t.Errorf("client properties %v have no connection_name", c.ClientProperties)
	}
	if c.User != "guest" || c.VHost != "/" || c.Mechanism != "PLAIN" || c.State != "running" || c.Heartbeat.Seconds() != 17 ||
		c.PeerHost != "127.0.0.1" || c.Host != "127.0.0.1" || c.PeerPort == 0 || c.Port == 0 || c.OpenedAt.IsZero() || c.BytesReceived == 0 || c.BytesSent == 0 {
		t.Errorf("unexpected connection info: %+v", c)
	}
	if err := ch.Close(); err != nil {
		t.Fatal(err)
	}
	if got := s.Connections()[0].Channels; got != 1 {
		t.Errorf("%d channels after one was closed, want 1", got)
	}
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the connection to be removed from the list", func() bool { return len(s.Connections()) == 0 })
}

func TestCloseConnectionByName(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	c, other := s.Dial(t).Open(1), s.Dial(t).Open(1)
	name := c.Conn.LocalAddr().String() + " -> " + s.Addr
	testwait.For(t, "both connections to be listed", func() bool { return len(s.Connections()) == 2 })
	if s.CloseConnection(name+"0", "no") {
		t.Error("CloseConnection succeeded for an unknown name")
	}
	if !s.CloseConnection(name, "Closed via management plugin") {
		t.Fatal("the connection was not found")
	}
	if got := c.ExpectClose(0, mq.ConnectionForced).ReplyText; got != "CONNECTION_FORCED - Closed via management plugin" {
		t.Errorf("reply text = %q, want the operator's reason", got)
	}
	other.ExpectNothing(1)
}

func TestLongCloseReasonIsTruncated(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	c := s.Dial(t).Open(0)
	testwait.For(t, "the connection to be listed", func() bool { return len(s.Connections()) == 1 })
	s.CloseConnection(s.Connections()[0].Name, strings.Repeat("why ", 1000))
	if got := c.ExpectClose(0, mq.ConnectionForced).ReplyText; len(got) != 255 {
		t.Errorf("reply text has %d bytes, want 255", len(got))
	}
}

func TestStatsByAckAndConfirmMode(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	client := dial(t, s)
	ch := openChannel(t, client)
	q := must[amqp091.Queue](t)(ch.QueueDeclare("q", true, false, false, false, nil))
	must[amqp091.Queue](t)(ch.QueueDeclarePassive("q", true, false, false, false, nil))
	publish := func(ch *amqp091.Channel, n int) {
		for range n {
			if err := ch.Publish("", q.Name, false, false, amqp091.Publishing{Body: []byte("x")}); err != nil {
				t.Fatal(err)
			}
		}
	}
	publish(ch, 3)
	confirmChannel := openChannel(t, client)
	if err := confirmChannel.Confirm(false); err != nil {
		t.Fatal(err)
	}
	publish(confirmChannel, 4)
	testwait.For(t, "seven publishes to be counted", func() bool { return s.Stats().Published == 7 })
	testwait.For(t, "four confirms to be counted", func() bool { return s.Stats().Confirmed == 4 })
	get := func(autoAck bool) {
		if d, ok, err := ch.Get(q.Name, autoAck); err != nil || !ok {
			t.Fatal(ok, err)
		} else if !autoAck {
			d.Ack(false)
		}
	}
	get(true)
	get(false)
	autoAckDeliveries := must[<-chan amqp091.Delivery](t)(ch.Consume(q.Name, "auto", true, false, false, false, nil))
	for range 5 {
		<-autoAckDeliveries
	}
	if err := ch.Cancel("auto", false); err != nil {
		t.Fatal(err)
	}
	publish(ch, 2)
	manualAckDeliveries := must[<-chan amqp091.Delivery](t)(ch.Consume(q.Name, "manual", false, false, false, false, nil))
	for range 2 {
		<-manualAckDeliveries
	}
	st := s.Stats()
	got := []uint64{st.PublishedConfirm, st.GotAutoAck, st.GotManualAck, st.DeliveredAutoAck, st.DeliveredManualAck}
	for i, want := range []uint64{4, 1, 1, 5, 2} {
		if got[i] != want {
			t.Errorf("confirmed publishes, gets (auto, manual ack), deliveries (auto, manual ack) = %v, want 4 1 1 5 2", got)
			break
		}
	}
}

// deleteOnCloseBroker simulates the deletion of a consumer's queue while its session closes.
type deleteOnCloseBroker struct{ *frontendtest.Broker }

type deleteOnCloseSession struct {
	frontend.BrokerSession
	consumer mq.Sink
}

func (b *deleteOnCloseBroker) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forceClose)
	return &deleteOnCloseSession{BrokerSession: s}, err
}

func (s *deleteOnCloseSession) Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	s.consumer = sink
	return s.BrokerSession.Consume(ctx, spec, sink)
}

func (s *deleteOnCloseSession) Close() error {
	s.consumer.Cancelled(mq.Errorf(mq.NotFound, "the queue is gone"))
	return s.BrokerSession.Close()
}

func TestConsumerCountDecrementedOnceOnDeleteDuringClose(t *testing.T) {
	s := amqptest.Serve(t, &deleteOnCloseBroker{frontendtest.New()}, amqptest.Config{})
	c := s.Dial(t).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	if n := s.Stats().Consumers; n != 1 {
		t.Errorf("%d consumers, want 1", n)
	}
	c.Conn.Close()
	testwait.For(t, "the connection to end", func() bool { return s.Stats().Connections == 0 })
	if n := s.Stats().Consumers; n != 0 {
		t.Errorf("%d consumers are left", n)
	}
}

func TestStatsPublishersAndMessageSizes(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	client := dial(t, s)
	openChannel(t, client) // publishes nothing
	channelToClose, otherChannel := openChannel(t, client), openChannel(t, client)
	for _, bytes := range []int{100, 101, 0} {
		for _, ch := range []*amqp091.Channel{channelToClose, otherChannel} {
			if err := ch.Publish("", "nowhere", false, false, amqp091.Publishing{Body: make([]byte, bytes)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	testwait.For(t, "six messages from two publishers to be counted", func() bool { return s.Stats().Published == 6 && s.Stats().Publishers == 2 })
	if st := s.Stats(); st.PublishedSizes[0] != 4 || st.PublishedSizes[1] != 2 || st.PublishedBytes != 402 {
		t.Errorf("sizes are %v, %d bytes in total", st.PublishedSizes, st.PublishedBytes)
	}
	if err := channelToClose.Close(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "one publisher to close", func() bool { return s.Stats().Publishers == 1 })
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the other publisher to close", func() bool { return s.Stats().Publishers == 0 })
}

func TestVHostTrafficOutlivesConnections(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	totalTraffic := func() (total frontend.Traffic) {
		s.EachTraffic(false, func(x *frontend.Traffic) {
			if x.VHost == "/" {
				total.Add(x)
			}
		})
		return total
	}
	client := must[*amqp091.Connection](t)(amqp091.Dial("amqp://guest:guest@" + s.Addr))
	defer client.Close()
	publish := func(ch *amqp091.Channel) {
		if err := ch.PublishWithContext(t.Context(), "", "nowhere", false, false, amqp091.Publishing{Body: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	channelToClose := openChannel(t, client)
	publish(channelToClose)
	if err := channelToClose.Close(); err != nil {
		t.Fatal(err)
	}
	publish(openChannel(t, client))
	testwait.For(t, "both messages to be counted", func() bool { return totalTraffic().Messages.Publish == 2 })
	before := totalTraffic()
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the connection to close", func() bool { return s.Stats().ConnectionsClosed == 1 })
	if got := totalTraffic(); got.Messages != before.Messages || got.BytesReceived <= before.BytesReceived {
		t.Errorf("got %+v after the close, %+v before", got, before)
	}
	s.ForgetVHosts(func(vhost string) bool { return vhost == "/" })
	if got := totalTraffic(); got != (frontend.Traffic{}) {
		t.Errorf("traffic of a deleted vhost = %+v, want zero", got)
	}
}
