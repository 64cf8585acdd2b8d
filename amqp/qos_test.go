package amqp_test

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
)

func TestEachConsumerKeepsItsOwnPrefetch(t *testing.T) {
	const messages = 60
	for name, test := range map[string]struct {
		prefetches [2]int
		hasBacklog bool
		pause      time.Duration // between basic.qos and basic.consume
	}{
		"higher":        {prefetches: [2]int{1, 50}, hasBacklog: true, pause: 100 * time.Millisecond},
		"unlimited":     {prefetches: [2]int{5, 0}, hasBacklog: true},
		"lower":         {prefetches: [2]int{50, 1}},
		"late consumer": {prefetches: [2]int{1, 50}, pause: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				b := frontendtest.New()
				publisher, c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1), amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
				go func() { _, _ = io.Copy(io.Discard, c.Conn) }()
				publisher.Declare(1, "0")
				publisher.Declare(1, "1")
				fill := sync.OnceFunc(func() {
					for i := range 2 * messages {
						publish(publisher, fmt.Sprint(i%2), "m")
					}
				})
				if test.hasBacklog {
					fill()
				}
				for i, prefetch := range test.prefetches {
					c.Send(1, &wire.BasicQos{PrefetchCount: uint16(prefetch)})
					time.Sleep(test.pause)
					c.Send(1, &wire.BasicConsume{Queue: fmt.Sprint(i)})
					synctest.Wait()
				}
				fill()
				time.Sleep(time.Second)
				for i, prefetch := range test.prefetches {
					held := messages - b.Ready(fmt.Sprint(i))
					if held != cmp.Or(prefetch, messages) {
						t.Errorf("the consumer with a prefetch of %d holds %d messages", prefetch, held)
					}
				}
			})
		})
	}
}

func TestQosOfARunningConsumer(t *testing.T) {
	const messages = 60
	qos := func(n uint16) wire.Method { return &wire.BasicQos{PrefetchCount: n} }
	manual, automatic := &wire.BasicConsume{Queue: "other"}, &wire.BasicConsume{Queue: "other", NoAck: true}
	replies := &wire.BasicConsume{Queue: "amq.rabbitmq.reply-to", NoAck: true}
	for name, test := range map[string]struct {
		steps []any // methods and pauses
		want  int   // the prefetch count of a consumer that started with 5
	}{
		"only the first increase waits":        {[]any{qos(6), time.Minute, qos(7), time.Minute, qos(8)}, 8},
		"requests do not extend the wait":      {[]any{qos(6), 300 * time.Millisecond, qos(7), 300 * time.Millisecond}, 7},
		"automatic acknowledgement":            {[]any{qos(50), automatic, time.Minute}, 5},
		"automatic acknowledgement much later": {[]any{qos(50), time.Minute, automatic}, 50},
		"direct replies":                       {[]any{qos(1), replies, time.Minute}, 5},
		"an increase after another request":    {[]any{qos(5), 400 * time.Millisecond, qos(50), 200 * time.Millisecond}, 5},
		"two increases":                        {[]any{qos(40), qos(50), manual, time.Minute}, 5},
		"two decreases":                        {[]any{qos(2), qos(1), manual, time.Minute}, 5},
		"two consumers":                        {[]any{qos(40), manual, time.Minute, qos(50)}, 5},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				b := frontendtest.New()
				publisher, c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1), amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
				go func() { _, _ = io.Copy(io.Discard, c.Conn) }()
				publisher.Declare(1, "q")
				publisher.Declare(1, "other")
				for _, step := range append([]any{qos(5), &wire.BasicConsume{Queue: "q"}}, test.steps...) {
					switch step := step.(type) {
					case wire.Method:
						c.Send(1, step)
					case time.Duration:
						time.Sleep(step)
					}
					synctest.Wait()
				}
				for range messages {
					publish(publisher, "q", "m")
				}
				synctest.Wait()
				held := messages - b.Ready("q")
				if held != test.want {
					t.Errorf("the consumer holds %d messages, want %d", held, test.want)
				}
			})
		})
	}
}
