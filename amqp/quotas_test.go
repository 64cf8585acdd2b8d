package amqp_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/amqptest"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/intercept"
)

func channelWithQueue(t *testing.T, conf amqptest.Config) *amqp091.Channel {
	t.Helper()
	ch := openChannel(t, dial(t, amqptest.Serve(t, frontendtest.New(), conf)))
	must[amqp091.Queue](t)(ch.QueueDeclare("q", true, false, false, false, nil))
	return ch
}

func TestConsumerMax(t *testing.T) {
	ch := channelWithQueue(t, amqptest.Config{Frontend: frontend.Config{ConsumerMax: 1}})
	consume := func(tag string) error { _, err := ch.Consume("q", tag, false, false, false, false, nil); return err }
	if err := errors.Join(consume("a"), ch.Cancel("a", false), consume("b")); err != nil {
		t.Fatal(err)
	}
	if e, _ := errors.AsType[*amqp091.Error](consume("c")); e == nil || e.Code != 530 {
		t.Errorf("consume over the limit: err = %v, want code 530", e)
	}
}

func TestTxMessageMax(t *testing.T) {
	ch := channelWithQueue(t, amqptest.Config{Frontend: frontend.Config{TxMessageMax: 2}})
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	publish := func() error { return ch.Publish("", "q", false, false, amqp091.Publishing{}) }
	if err := errors.Join(ch.Tx(), publish(), publish(), ch.TxCommit(), publish(), publish(), publish()); err != nil {
		t.Fatal(err)
	}
	if ch.TxCommit() == nil {
		t.Fatal("commit over the limit succeeded")
	}
	if e := <-closed; e.Code != 406 {
		t.Errorf("publish over the limit: err = %v, want code 406", e)
	}
}

func TestStampModes(t *testing.T) {
	prestamped := amqp091.Publishing{Timestamp: time.Unix(7, 0), Headers: amqp091.Table{"timestamp_in_ms": int64(7000), "x-routed-by": "there"}}
	for _, c := range []struct {
		mode         intercept.Mode
		sent         amqp091.Publishing
		wantNewStamp bool
	}{{intercept.Keep, amqp091.Publishing{}, true}, {intercept.Keep, prestamped, false}, {intercept.Overwrite, prestamped, true}} {
		ch := channelWithQueue(t, amqptest.Config{Frontend: frontend.Config{Interceptors: intercept.Options{Time: c.mode, Node: c.mode}, Node: "here"}})
		deliveries := must[<-chan amqp091.Delivery](t)(ch.Consume("q", "", true, false, false, false, nil))
		before := time.Now().UnixMilli()
		if err := ch.Publish("", "q", false, false, c.sent); err != nil {
			t.Fatal(err)
		}
		d := <-deliveries
		ms, _ := d.Headers["timestamp_in_ms"].(int64)
		if (ms >= before) != c.wantNewStamp || d.Timestamp.Unix() != ms/1000 || (d.Headers["x-routed-by"] == "here") != c.wantNewStamp || len(d.Headers) != 2 {
			t.Errorf("%+v: got %v at %v", c, d.Headers, d.Timestamp)
		}
	}
}
