package pipe

import (
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warren/cmd/warren/pipe/jsonline"
	"warren/mq"
)

const publishHelp = `Publish messages, and wait until the broker has confirmed them.

KEY is the name of a queue or, with --exchange, a routing key. The input is
BODY, the file of --file, or standard input. It is the body of one message. With
--lines, each line is a body, without its line end and without a byte order mark.
Lines end with LF or CRLF, or with CR if the input has no LF at all. These
messages are persistent, unless you set delivery_mode to 1.

With --json, each message is an object as "warren consume --json" writes it. It
begins on a new line, and may be indented over several lines. Only its member
body is required, which is any JSON but null. A message has exactly the
properties of its object. KEY replaces its exchange and routing key, and flags
replace its other parts. KEY also removes its CC and BCC headers.

The command stops at a malformed line, and at a message that the broker refuses
or cannot route. It then exits with 1, names the line, and says which messages
were published. Some of them may be from later lines.

` + urlHelp

const publishExamples = `  # Publish one message, and create the queue if it is missing.
  warren publish --declare orders 'two apples'

  # Publish a file to an exchange, with a property and two headers.
  warren publish --exchange amq.topic eu.orders --file order.json -p content_type=application/json -H source=shop -H attempt:=1

  # Publish each line of a command's output.
  seq 1000 | warren publish orders --lines

  # Publish saved messages with their properties.
  warren publish orders --json --file orders.jsonl`

// publishOptions holds the flags and arguments of `publish`.
type publishOptions struct {
	template
	headerFlags []string
	file        string
	lines       bool
	declare     bool
	mandatory   bool
	timeout     time.Duration
}

// Publish is `warren publish`.
func Publish() *cobra.Command {
	var o publishOptions
	c := &cobra.Command{
		Use: "publish [KEY [BODY]]", Short: "Publish messages from an argument, a file or a pipe",
		Long: publishHelp, Example: publishExamples, SuggestFor: []string{"pub", "send", "produce"},
		ValidArgsFunction: cobra.NoFileCompletions, RunE: o.run,
	}
	f := c.Flags()
	f.SortFlags = false
	addURLFlag(c)
	f.StringVarP(&o.exchange, "exchange", "e", "", "`name` of the exchange (default: the one that routes by queue name)")
	f.StringVarP(&o.file, "file", "f", "", "read the input from this `file`")
	f.BoolVar(&o.lines, "lines", false, "publish each line as a body")
	f.BoolVar(&o.json, "json", false, "read each message, with its properties, from a JSON object")
	f.StringArrayVarP(&o.headerFlags, "header", "H", nil, "set a header, as `NAME=TEXT` or NAME:=JSON; repeatable")
	f.StringArrayVarP(&o.properties, "property", "p", nil, "set a property, as `NAME=VALUE`; repeatable. The names are "+strings.Join(jsonline.PropertyNames, ", "))
	f.BoolVar(&o.declare, "declare", false, "create the durable queue KEY if it is missing")
	f.BoolVar(&o.mandatory, "mandatory", true, "fail if a message matches no queue; --mandatory=false drops it")
	f.DurationVar(&o.timeout, "timeout", 0, "fail if the broker confirms nothing for this `duration` (default unlimited)")
	var prefixes []string
	for _, name := range jsonline.PropertyNames {
		prefixes = append(prefixes, name+"=")
	}
	_ = c.RegisterFlagCompletionFunc("property", cobra.FixedCompletions(prefixes, cobra.ShellCompDirectiveNoSpace|cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return c
}

func (o *publishOptions) parse(c *cobra.Command, args []string) error {
	if o.hasExchange, o.hasKey = c.Flag("exchange").Changed, len(args) > 0; o.hasKey {
		o.key = args[0]
	}
	switch {
	case len(args) > 2:
		return errors.New("too many arguments: put the body in quotes")
	case len(args) == 2 && c.Flag("file").Changed:
		return errors.New("give either a body or --file")
	case o.lines && o.json:
		return errors.New("give either --lines or --json")
	case !o.hasKey && !o.hasExchange && !o.json:
		return errors.New(`name a queue, as in "warren publish orders hello", or give --exchange`)
	case o.declare && (o.key == "" || o.exchange != ""):
		return errors.New("--declare needs the name of a queue, and no --exchange")
	case o.timeout < 0:
		return errors.New("--timeout must not be negative")
	}
	for _, flag := range o.headerFlags {
		if err := o.addHeader(flag); err != nil {
			return err
		}
	}
	return o.check()
}

func (o *publishOptions) run(c *cobra.Command, args []string) error {
	if err := o.parse(c, args); err != nil {
		return err
	}
	in := c.InOrStdin()
	if len(args) == 2 {
		in = strings.NewReader(args[1])
	} else if c.Flag("file").Changed && o.file != "-" {
		file, err := os.Open(o.file)
		if err != nil {
			return err
		}
		defer file.Close()
		in = file
	}
	// The input is read only after the setup has succeeded, because reading a pipe takes its data.
	conn, err := connect(c)
	if err != nil {
		return err
	}
	defer conn.Close()
	stopReporting := reportBlocks(conn, c.ErrOrStderr())
	defer stopReporting()
	ctx, cancel := withGrace(c.Context())
	defer cancel(nil)
	p := newPublisher(o.mandatory, o.timeout, cancel)
	if err := p.open(ctx, conn, o.declare, o.key); err != nil {
		return err
	}
	if isTerminal(in) {
		c.PrintErrln("warren: reading standard input; end it with Ctrl-D")
	}
	messages := make(chan inputMessage)
	go o.read(ctx, c.Context(), in, messages)
	// The writer of a pipe is usually interrupted at the same time. It may consider delivered what it has
	// written, as `consume` does, so the rest of a pipe is still published.
	interrupt := c.Context().Done()
	if isPipe(in) {
		interrupt = nil
	}
	return p.run(ctx, interrupt, messages)
}

// inputMessage is a message of the input, or the error that ends the input.
type inputMessage struct {
	line    int64
	content mq.Content
	err     error
}

// read sends the messages of the input until ctx ends, and closes the channel.
func (o *publishOptions) read(ctx, interrupt context.Context, in io.Reader, messages chan<- inputMessage) {
	defer close(messages)
	send := func(m inputMessage) bool {
		select {
		case messages <- m:
			return m.err == nil
		case <-ctx.Done():
			return false
		}
	}
	for r, err := range o.records(in) {
		m := inputMessage{line: r.line, err: err}
		switch {
		case err != nil:
		case r.unterminated && wasInterrupted(interrupt, in):
			m.err = errInterrupted
		default:
			m.content, m.err = o.build(r.text)
		}
		if !send(m) {
			return
		}
	}
	if interrupt.Err() != nil {
		send(inputMessage{err: errInterrupted})
	}
}

// signalDelay is how long a signal may take to end its context.
const signalDelay = 50 * time.Millisecond

// wasInterrupted reports whether an interrupt may have ended the input. Ctrl-C also kills the writer of a pipe,
// and the end of the input can be noticed before the signal.
func wasInterrupted(interrupt context.Context, in io.Reader) bool {
	if isPipe(in) {
		select {
		case <-interrupt.Done():
		case <-time.After(signalDelay):
		}
	}
	return interrupt.Err() != nil
}

func (o *publishOptions) records(in io.Reader) iter.Seq2[record, error] {
	switch {
	case o.json:
		return jsonObjects(in)
	case o.lines:
		return inputLines(in)
	}
	return wholeInput(in)
}
