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
