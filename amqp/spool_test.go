package amqp_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/mq/basic"
)

func TestSpooledDeliveriesFreeMemoryAndReturnCreditOnceRead(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const messages = 20
		b, account := frontendtest.New(), budget.NewAccount(100_000)
		s := spool.New(filepath.Join(t.TempDir(), "spool"), account, slog.New(slog.DiscardHandler))
		go s.Run(t.Context())
		config := amqptest.Config{Frontend: frontend.Config{Spool: s}}
		publisher, stalledConsumer := amqptest.Pipe(t, b, config).Open(1), amqptest.Pipe(t, b, config).Open(1)
		stalledConsumer.Declare(1, "q")
		stalledConsumer.Send(1, &wire.BasicConsume{Queue: "q", NoAck: true})
		amqptest.Expect[wire.BasicConsumeOk](stalledConsumer)
		body := func(i int) string { return fmt.Sprint(i, strings.Repeat("m", 100_000)) }
		for i := range messages {
			publisher.Publish(1, wire.BasicPublish{RoutingKey: []byte("q")}, basic.Properties{}, body(i))
		}
		<-time.After(time.Second)
		if account.Used() != 0 || b.Undrained() != messages {
			t.Errorf("before reading: %d bytes in memory and %d deliveries with unreturned link credit, want 0 and %d", account.Used(), b.Undrained(), messages)
		}
		for i := range messages {
			if _, got := amqptest.ExpectContent[wire.BasicDeliver](stalledConsumer); got.Body != body(i) {
				t.Fatalf("delivery %d has the body %.10q", i, got.Body)
			}
		}
		<-time.After(time.Second)
		if s.Bytes() != 0 || b.Undrained() != 0 {
			t.Errorf("after reading: %d bytes on disk and %d deliveries with unreturned link credit, want none", s.Bytes(), b.Undrained())
		}
	})
}
