package pipe

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"warren/amqp/client"
	"warren/cmd/warren/pipe/jsonline"
	"warren/internal/safetext"
	"warren/internal/timetext"
	"warren/internal/typed"
	management "warren/management/client"
	"warren/mq"
	"warren/mq/queuearg"
)

const consumeHelp = `Take messages from a queue or read a stream, and write them to standard output.

With --exchange, subscribe to an exchange instead. The command binds a temporary
queue with each KEY, and then says so on standard error. Without a KEY, it gets
all messages of a topic, fanout or headers exchange, but of a direct exchange only
those with an empty key. The queue and its messages are deleted at the end.

Each body is followed by a line feed, unless you give --raw. On a terminal,
control characters and invalid UTF-8 are escaped.

A message is acknowledged after it has been written, and synced if the output is
a file. Unwritten messages return to the queue, and a failure can repeat written
ones. A message is lost if the next program in a pipe fails to process it.
On Linux, messages that a pipe's reader has not read return to the queue. With
--count or --timeout, the command waits only one second for that reader.

The command runs until --count or --timeout is reached, it is interrupted, or
its output is closed. It then exits with 0, or with 2 if it wrote fewer messages
than --count.

With --json, each message is one line, which "warren publish --json" reads back
without loss. It has exchange, routing_key, redelivered, properties and body. A
string that is not UTF-8 is in base64, in a member such as body_base64.

Headers are plain JSON values in properties.headers. A whole number is an int64,
and any other number a float64. For other types, header_types has the shape of
the headers and holds one of these names:

  int8, uint8, int16, uint16, int32, uint32, int64    a string beyond 2^53
  float32, float64    a number, "NaN", "NaN:BITS", "+Inf", "-Inf" or "-0"
  decimal             a string such as "12.50"
  timestamp           seconds since 1970
  bytes_base64        a byte array
  string_base64       a string that is not UTF-8
  table_base64        an encoded table whose names repeat or are not UTF-8

` + urlHelp

const consumeExamples = `  # Print messages as they arrive.
  warren consume orders

  # Wait up to 5 s for one message, and save its exact body.
  warren consume orders --count 1 --timeout 5s --raw > order.pdf

  # Empty a queue into a file, with all properties.
  warren consume orders --json --timeout 1s > orders.jsonl

  # Print a copy of each new message that matches a binding key.
  warren consume --exchange amq.topic 'eu.#'

  # Print a stream from its start.
  warren consume events --offset first`

const (
	exitIncomplete = 2
	// countWindows is the least number of prefetch windows into which --count is divided. The last window is
	// acknowledged only at the end, so it should be a small part.
	countWindows = 16
)

// consumeOptions holds the flags of `consume`.
type consumeOptions struct {
	exchange  string
	count     int64
	timeout   time.Duration
	json, raw bool
	prefetch  int
	offset    string
	declare   bool
}

// Consume is `warren consume`.
func Consume() *cobra.Command {
	var o consumeOptions
	c := &cobra.Command{
		Use: "consume {QUEUE | --exchange NAME [KEY...]}", Short: "Write the messages of a queue or an exchange to standard output",
		Long: consumeHelp, Example: consumeExamples, SuggestFor: []string{"sub", "subscribe", "receive"},
		ValidArgsFunction: cobra.NoFileCompletions, RunE: o.run,
	}
	f := c.Flags()
	f.SortFlags = false
	addURLFlag(c)
	f.StringVarP(&o.exchange, "exchange", "e", "", "subscribe to the exchange with this `name`; the arguments are then binding keys")
	f.Int64VarP(&o.count, "count", "n", 0, "take exactly this `number` of messages (default unlimited)")
	f.DurationVar(&o.timeout, "timeout", 0, "stop when no message arrives for this `duration` (default unlimited)")
	f.BoolVar(&o.json, "json", false, "write each message with its properties, as a line of JSON")
	f.BoolVar(&o.raw, "raw", false, "write the bodies without line feeds")
	f.StringVar(&o.offset, "offset", "", "`position` in a stream: first, last, next, an offset, an age such as 90min, or a time such as yesterday or 2026-03-01T22:00Z (default next)")
	f.IntVar(&o.prefetch, "prefetch", 256, "maximum `number` of unacknowledged messages")
	f.BoolVar(&o.declare, "declare", false, "create a durable queue if QUEUE is missing")
	_ = c.RegisterFlagCompletionFunc("offset", cobra.FixedCompletions([]string{"first", "last", "next"}, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return c
}

func (o *consumeOptions) check(c *cobra.Command, args []string) error {
	subscribes := c.Flag("exchange").Changed
	namesQueue := len(args) == 1 && args[0] != ""
	switch {
	case !subscribes && !namesQueue:
		return errors.New(`name one queue, as in "warren consume orders", or give --exchange`)
	case subscribes && o.exchange == "":
		return errors.New("--exchange needs a name, because the default exchange allows no bindings")
	case subscribes && (o.declare || o.offset != ""):
		return errors.New("--exchange uses a temporary queue: remove --declare and --offset")
	case o.json && o.raw:
		return errors.New("give either --json or --raw")
	case o.count < 1 && c.Flag("count").Changed:
		return errors.New("--count must be at least 1")
	case o.timeout <= 0 && c.Flag("timeout").Changed:
		return errors.New("--timeout must be positive")
	case o.prefetch < 1 || o.prefetch > math.MaxUint16:
		return fmt.Errorf("--prefetch must be between 1 and %d", math.MaxUint16)
	case o.declare && o.offset != "":
		return errors.New("--declare creates a queue, but --offset needs a stream")
	}
	return nil
}

func (o *consumeOptions) run(c *cobra.Command, args []string) error {
	if err := o.check(c, args); err != nil {
		return err
	}
	arguments, err := readOffset(o.offset, time.Now())
	if err != nil {
		return err
	}

	// With a handler, a write to a closed pipe fails instead of ending the process.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)

	ctx := c.Context()
	conn, err := connect(c)
	if err != nil {
		return err
	}
	defer conn.Close()
	queue, err := o.prepareQueue(c, conn, args)
	if err != nil {
		return err
	}
	out := newOutput(c.OutOrStdout(), o.count > 0 || o.timeout > 0)
	k := &consumer{conn: conn, out: out, encode: o.encoder(isTerminal(c.OutOrStdout())), count: math.MaxInt64, timeout: math.MaxInt64, prefetch: int64(o.prefetch)}
	if o.count > 0 {
		k.count, k.prefetch = o.count, min(k.prefetch, max(o.count/countWindows, 1))
	}
	if o.timeout > 0 {
		k.timeout = o.timeout
	}
	if err := k.run(ctx, mq.ConsumeSpec{Queue: queue, Args: arguments}); err != nil {
		return fmt.Errorf("%w; wrote %s", err, countMessages(k.written))
	}
	if k.written < o.count {
		return &management.Error{Exit: exitIncomplete, Text: fmt.Sprintf("warren: wrote only %d of %s", k.written, countMessages(o.count))}
	}
	return nil
}

// prepareQueue returns the name of the queue to consume from, and creates the queue if a flag asks for that.
func (o *consumeOptions) prepareQueue(c *cobra.Command, conn *client.Conn, args []string) (string, error) {
	switch {
	case o.exchange != "":
		queue, err := subscribe(c.Context(), conn, o.exchange, args)
		if err == nil {
			c.PrintErrf("warren: subscribed to the exchange %q\n", o.exchange)
		}
		return queue, err
	case o.declare:
		return args[0], declareIfMissing(c.Context(), conn, args[0])
	}
	return args[0], nil
}

// readOffset returns the consumer's arguments for the option offset.
func readOffset(text string, now time.Time) (mq.Table, error) {
	if text == "" {
		return nil, nil
	}

	const key = "x-stream-offset"
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return mq.Table{{Key: key, Value: n}}, nil
	}

	// The broker reads these itself, and counts an age back from its own clock.
	_, isAge := queuearg.ParseAge(text)
	if _, err := typed.Duration(text); typed.IsAmbiguous(err) {
		return nil, fmt.Errorf("--offset: %w", err)
	}
	if isAge || text == "first" || text == "last" || text == "next" {
		return mq.Table{{Key: key, Value: text}}, nil
	}

	t, err := timetext.Past("--offset", text, now)
	if err != nil {
		return nil, fmt.Errorf("%w. It can also be first, last, next or a number", err)
	}
	return mq.Table{{Key: key, Value: t}}, nil
}

// encoder returns the function that appends the output for a delivery.
func (o *consumeOptions) encoder(escape bool) func([]byte, client.Delivery) ([]byte, error) {
	return func(dst []byte, d client.Delivery) (_ []byte, err error) {
		start := len(dst)
		if !o.json {
			dst = append(dst, d.Content.Body()...)
		} else if dst, err = jsonline.Append(dst, d.Content, d.Redelivered); err != nil {
			return dst, fmt.Errorf("a message has malformed properties, so take it without --json: %w", err)
		}
		if escape {
			dst = append(dst[:start], safetext.Escape(dst[start:])...)
		}
		if !o.raw {
			dst = append(dst, '\n')
		}
		return dst, nil
	}
}
