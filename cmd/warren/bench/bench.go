// Package bench implements `warren bench`, a load test for any AMQP 0-9-1 broker. It is an ordinary client
// and uses nothing specific to Warren, except with --keys.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/spf13/cobra"

	"warren/cmd/warren/typedflag"
	"warren/internal/typed"
	"warren/management/api"
)

const benchHelp = `Run a load test against Warren or any other AMQP 0-9-1 broker.

The test declares and purges its queues, publishes for --time, consumes the
remaining messages and deletes the queues. It prints the message rates every
second. The final report shows throughput, confirm latency, end-to-end latency
and the number of lost messages. The exit code is 1 if a message was lost.

Each publisher and consumer has its own connection. Connections are spread
round-robin over the URLs in --url. With --rate, latency is measured from each
message's scheduled send time, so it includes any delay in sending.

` + patternHelp

const benchExamples = `  # Test the broker on localhost:5672.
  warren bench

  # Spread the load over two nodes and ten queues.
  warren bench --url amqp://127.0.0.1:5672,amqp://127.0.0.1:5673 --queues 10 --publishers 4 --consumers 4

  # Measure latency at a fixed rate on a temporary three-node cluster.
  warren bench --local 3 --rate 3000 --time 30s

  # Test transient messages without confirms or acknowledgements.
  warren bench --durable=false --auto-ack --confirm-window 0

  # Measure the patterns of RabbitMQ's tutorials.
  warren bench --local 3 --pattern all --time 3s`

// options holds the flags of `bench`.
type options struct {
	urls          string
	publishers    int
	consumers     int
	queues        int
	keys          int // distinct keys of queues that are ordered by key; 0 for plain queues
	prefix        string
	sizeBytes     int
	confirmWindow int // maximum unconfirmed messages per publisher; 0 disables confirms
	prefetch      int
	rate          float64 // messages per second of all publishers; 0 is no limit
	duration      time.Duration
	durable       bool
	autoAck       bool
	keepQueues    bool
	json          bool
	localNodes    int // size of a temporary local cluster; 0 for none
	patterns      []pattern
}

// Command is `warren bench`.
func Command() *cobra.Command {
	var o options
	var patternNames string
	c := &cobra.Command{
		Use:     "bench",
		Short:   "Run a load test",
		Long:    benchHelp,
		Example: benchExamples,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.patterns, err = selectPatterns(patternNames); len(o.patterns) > 0 {
				err = checkPatternFlags(c.Flags())
			}
			if err := cmp.Or(err, o.validate()); err != nil {
				return err
			}
			out := c.OutOrStdout()
			if o.localNodes > 0 {
				return benchLocal(c.Context(), o, out)
			}
			return bench(c.Context(), o, out, isTerminal(out))
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&o.urls, "url", "amqp://guest:guest@127.0.0.1:5672/", "comma-separated AMQP `URLs` of the nodes")
	f.DurationVar(&o.duration, "time", 10*time.Second, "`duration` of publishing")
	f.StringVar(&patternNames, "pattern", "", "measure these comma-separated `patterns`, or all")
	f.IntVar(&o.publishers, "publishers", 1, "`number` of publishers")
	f.IntVar(&o.consumers, "consumers", 1, "`number` of consumers")
	f.IntVar(&o.queues, "queues", 1, "`number` of queues")
	f.IntVar(&o.keys, "keys", 0, "order each queue by this `number` of keys (Warren only)")
	f.IntVar(&o.sizeBytes, "size", 1024, "message body size in `bytes`")
	typedflag.SetUnit(f.Lookup("size"), typed.Bytes)
	f.IntVar(&o.confirmWindow, "confirm-window", 256, "maximum unconfirmed `messages` per publisher; 0 disables confirms")
	f.IntVar(&o.prefetch, "prefetch", 256, "maximum unacknowledged `messages` per consumer; 0 means unlimited")
	f.Float64Var(&o.rate, "rate", 0, "total publish rate in `messages` per second (default unlimited)")
	f.BoolVar(&o.durable, "durable", true, "use durable queues and persistent messages")
	f.BoolVar(&o.autoAck, "auto-ack", false, "consume without acknowledgements")
	f.StringVar(&o.prefix, "queue-prefix", "warren-bench", "`prefix` of the queue names")
	f.IntVar(&o.localNodes, "local", 0, "test a temporary local cluster of `N` nodes instead of --url")
	f.BoolVar(&o.keepQueues, "keep", false, "keep the queues after the test")
	f.BoolVar(&o.json, "json", false, "print only the final report, as JSON")
	return c
}

// Upper bounds of the options, which guard against typos.
const (
	benchClientsMax = 10000
	benchWindowMax  = 65535
	benchSizeMax    = 512 << 20
)

func (o *options) validate() error {
	for i, address := range api.ParseList(o.urls) {
		// The parser's error would quote the password, or a part of it.
		if _, err := amqp091.ParseURI(address); err != nil {
			return fmt.Errorf("--url: URL %d must have the form amqp://user:password@host:5672/vhost; percent-encode special characters in a password", i+1)
		}
	}
	switch {
	case len(api.ParseList(o.urls)) == 0:
		return errors.New("--url: at least one URL is required")
	case o.publishers < 0 || o.consumers < 0 || o.publishers+o.consumers == 0 || o.publishers+o.consumers > benchClientsMax:
		return fmt.Errorf("--publishers and --consumers: the sum must be between 1 and %d, and neither may be negative", benchClientsMax)
	case o.queues < 1 || o.queues > benchClientsMax:
		return fmt.Errorf("--queues %d: must be between 1 and %d", o.queues, benchClientsMax)
	case o.sizeBytes < bodyHeaderBytes || o.sizeBytes > benchSizeMax:
		return fmt.Errorf("--size %d: must be between %d and %d, because each body contains a sequence number and a timestamp", o.sizeBytes, bodyHeaderBytes, benchSizeMax)
	case o.confirmWindow < 0 || o.confirmWindow > benchWindowMax:
		return fmt.Errorf("--confirm-window %d: must be between 0 and %d", o.confirmWindow, benchWindowMax)
	case o.prefetch < 0 || o.prefetch > 65535:
		return fmt.Errorf("--prefetch %d: must be between 0 and 65535", o.prefetch)
	case o.keys < 0:
		return fmt.Errorf("--keys %d: must not be negative", o.keys)
	case o.rate < 0:
		return fmt.Errorf("--rate %v: must not be negative", o.rate)
	case o.duration <= 0:
		return fmt.Errorf("--time %v: must be positive", o.duration)
	}
	return nil
}

// progressWriter returns out, or io.Discard if only the JSON report is to be printed.
func (o *options) progressWriter(out io.Writer) io.Writer {
	if o.json {
		return io.Discard
	}
	return out
}

func (o *options) queueName(i int) string { return fmt.Sprintf("%s-%d", o.prefix, i) }

// isTerminal reports whether out is a terminal, where a line can be overwritten.
func isTerminal(out io.Writer) bool {
	f, ok := out.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

const (
	drainIdleTimeout = 5 * time.Second // after this long without a delivery, missing messages count as lost
	drainTimeout     = 60 * time.Second
	drainPoll        = 20 * time.Millisecond
	benchTick        = time.Second
)

// bench declares the queues, runs the load, drains the queues and prints the result.
func bench(ctx context.Context, o options, out io.Writer, terminal bool) error {
	if len(o.patterns) > 0 {
		return benchPatterns(ctx, o, out)
	}
	urls := api.ParseList(o.urls)
	if err := declareQueues(urls[0], o); err != nil {
		return err
	}
	run := newBenchRun(o, urls)
	defer run.close()
	if err := run.startConsumers(); err != nil {
		return err
	}
	publishers, err := run.connectPublishers()
	if err != nil {
		return err
	}
	start := time.Now()
	printDone := make(chan struct{})
	printCtx, stopPrinting := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(printDone)
		printLive(printCtx, run, start, o.progressWriter(out), terminal)
	}()
	err = run.publish(ctx, publishers, start)
	publishTime := time.Since(start)
	if err == nil && o.consumers > 0 {
		run.drain(ctx)
	}
	total := time.Since(start)
	stopPrinting()
	<-printDone
	run.close()
	if o.json {
		err = errors.Join(err, printJSON(out, run, publishTime, total))
	} else {
		printResult(out, run, publishTime, total)
	}
	if !o.keepQueues {
		err = errors.Join(err, deleteQueues(urls[0], o))
	}
	if lost := run.counters.lostCount(); err == nil && o.consumers > 0 && ctx.Err() == nil && lost > 0 {
		err = fmt.Errorf("%d messages were lost", lost)
	}
	return err
}

// keyHeader is the header that holds a message's key with --keys.
const keyHeader = "key"

// declareQueues declares and purges the queues.
func declareQueues(url string, o options) error {
	var args amqp091.Table
	if o.keys > 0 {
		args = amqp091.Table{"x-group-header": keyHeader}
	}
	return withChannel(url, func(ch *amqp091.Channel) error {
		for i := range o.queues {
			if _, err := ch.QueueDeclare(o.queueName(i), o.durable, false, false, false, args); err != nil {
				return fmt.Errorf("declare %s: %w", o.queueName(i), err)
			}
			if _, err := ch.QueuePurge(o.queueName(i), false); err != nil {
				return fmt.Errorf("purge %s: %w", o.queueName(i), err)
			}
		}
		return nil
	})
}

func deleteQueues(url string, o options) error {
	return withChannel(url, func(ch *amqp091.Channel) error {
		for i := range o.queues {
			if _, err := ch.QueueDelete(o.queueName(i), false, false, false); err != nil {
				return fmt.Errorf("delete %s: %w", o.queueName(i), err)
			}
		}
		return nil
	})
}

func withChannel(url string, do func(*amqp091.Channel) error) error {
	conn, err := dial(url, "warren bench control")
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return fmt.Errorf("open a channel: %w", err)
	}
	return do(ch)
}

func dial(url, name string) (*amqp091.Connection, error) {
	props := amqp091.NewConnectionProperties()
	props.SetClientConnectionName(name)
	conn, err := amqp091.DialConfig(url, amqp091.Config{Properties: props, Heartbeat: 10 * time.Second, Locale: "en_US"})
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the broker (see --url): %w", err)
	}
	return conn, nil
}

// benchRun holds the connections and measurements of one load test.
type benchRun struct {
	options
	urls            []string
	counters        *counters
	confirmLatency  histogram // publish to confirm
	endToEndLatency histogram // publish to delivery
	consumerWG      sync.WaitGroup

	mu    sync.Mutex
	conns []*amqp091.Connection
}

func newBenchRun(o options, urls []string) *benchRun {
	return &benchRun{options: o, urls: urls, counters: newCounters(o.publishers)}
}

// connect opens the i-th connection, which is closed with the run.
func (r *benchRun) connect(i int, name string) (*amqp091.Channel, error) {
	conn, err := dial(r.urls[i%len(r.urls)], name)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.conns = append(r.conns, conn)
	r.mu.Unlock()
	ch, err := conn.Channel()
	if err != nil {
		return nil, fmt.Errorf("open a channel: %w", err)
	}
	return ch, nil
}

// close closes all connections and waits for the consumers. It is idempotent.
func (r *benchRun) close() {
	r.mu.Lock()
	conns := r.conns
	r.conns = nil
	r.mu.Unlock()
	for _, c := range conns {
		c.Close() // the broker may have closed it already
	}
	r.consumerWG.Wait()
}

// drain waits until every confirmed message (without confirms, every sent message) has been consumed, or
// until deliveries stop.
func (r *benchRun) drain(ctx context.Context) {
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	start, lastConsumed, lastProgress := time.Now(), r.counters.consumed.Load(), time.Now()
	for r.counters.lostCount() > 0 {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			if n := r.counters.consumed.Load(); n != lastConsumed {
				lastConsumed, lastProgress = n, now
			}
			if now.Sub(lastProgress) > drainIdleTimeout || now.Sub(start) > drainTimeout {
				return
			}
		}
	}
}
