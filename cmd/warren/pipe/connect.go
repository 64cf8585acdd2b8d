// Package pipe implements `warren publish` and `warren consume`, which connect standard input and output to
// any AMQP 0-9-1 broker.
//
// Neither command reconnects: after a failure, it reports what is known and exits. Both do their blocking I/O
// on a goroutine of its own, so that an idle or stalled pipe delays neither heartbeats nor an interrupt.
package pipe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warren/amqp/client"
	"warren/bridge/uri"
	"warren/mq"
	"warren/node/certificate"
)

const (
	urlVariable = "AMQP_URL"
	urlDefault  = "amqp://127.0.0.1:5672"

	connectTimeout = 10 * time.Second
	// chainDepthDefault is the default of the URL's parameter depth.
	chainDepthDefault = 10
	// stopGrace is how long an interrupted command may take to finish the messages in progress.
	stopGrace = 2 * time.Second
	// pollInterval is the period of the checks for conditions that have no event.
	pollInterval = 200 * time.Millisecond
)

const urlHelp = `The broker is Warren or any other AMQP 0-9-1 broker. Its URL has the form
amqp://USER:PASSWORD@HOST:PORT/VHOST, and the default login is guest. Put a URL
with a password into AMQP_URL, because other users can see a command's flags.
An amqps URL may have the query parameters cacertfile, certfile and keyfile.`

var errInterrupted = errors.New("interrupted")

// addURLFlag adds --url. Its default is applied later, because the help would show the password.
func addURLFlag(c *cobra.Command) {
	c.Flags().String("url", "", "`URL` of the broker (default $"+urlVariable+", or "+urlDefault+")")
}

func brokerURI(c *cobra.Command) (uri.URI, error) {
	source, text := urlVariable, cmp.Or(os.Getenv(urlVariable), urlDefault)
	if flag := c.Flag("url"); flag.Changed {
		source, text = "--url", flag.Value.String()
	}
	u, err := uri.Parse(text)
	switch {
	case err != nil:
	case hasAtInPath(text): // errors would show the rest of a password as the vhost
		err = errors.New("percent-encode / and @ in the password and the vhost, as %2F and %40")
	case u.IsLocal():
		err = errors.New("the URI needs a host")
	case u.Options().Credentials != "":
		err = errors.New("the query parameter credentials is only for links: put the user and the password into the URI")
	default:
		err = u.CheckEffective()
	}
	if err != nil {
		return u, fmt.Errorf("%s: %w", source, err)
	}
	for _, key := range u.IgnoredKeys() {
		c.PrintErrf("warning: %s: the query parameter %s is meant for other clients, and has no effect\n", source, key)
	}
	return u, nil
}

func hasAtInPath(text string) bool {
	_, rest, _ := strings.Cut(text, "://")
	rest, _, _ = strings.Cut(rest, "?")
	_, path, _ := strings.Cut(rest, "/")
	return strings.Contains(path, "@")
}

// connect opens a connection to the broker that the command's flags or the environment name.
func connect(c *cobra.Command) (*client.Conn, error) {
	u, err := brokerURI(c)
	if err != nil {
		return nil, err
	}
	o := u.Options()
	ctx, cancel := context.WithTimeout(c.Context(), cmp.Or(o.ConnectTimeout, connectTimeout))
	defer cancel()
	config := client.Config{
		VHost: u.VHost(), Name: "warren " + c.Name(), Ordinary: true,
		Mechanisms: o.Mechanisms, Heartbeat: o.Heartbeat, FrameMax: o.FrameMax, ChannelMax: o.ChannelMax,
	}
	config.User, config.Password = o.Login()
	nc, err := dial(ctx, u)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s (see --url): %w", u, err)
	}
	conn, err := client.Open(ctx, nc, config)
	if err != nil {
		return nil, fmt.Errorf("cannot log in to %s: %w", u, err)
	}
	return conn, nil
}

func dial(ctx context.Context, u uri.URI) (net.Conn, error) {
	if !u.IsSecure() {
		return new(net.Dialer).DialContext(ctx, "tcp", u.Address())
	}
	o := u.Options().TLS
	settings := certificate.Client{
		Pair:   certificate.Pair{CertFile: o.CertFile, KeyFile: cmp.Or(o.KeyFile, o.CertFile), Password: o.KeyPassword},
		CAFile: o.CAFile, Anybody: o.SkipVerify, ServerName: o.ServerName, AnyName: o.NoServerName,
		Depth: *cmp.Or(o.Depth, new(chainDepthDefault)), Versions: o.Versions(nil),
	}
	config, err := settings.Config()
	if err != nil {
		return nil, err
	}
	nc, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", u.Address())
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted && o.CAFile == "" {
		err = fmt.Errorf("%w; for a private CA, add ?cacertfile=FILE to the URL", err)
	}
	return nc, err
}

// declareIfMissing creates a durable queue, unless a queue of any kind has that name.
func declareIfMissing(ctx context.Context, conn *client.Conn, queue string) (err error) {
	for _, op := range []mq.QueueDeclare{{Name: queue, Passive: true}, {Name: queue, Durable: true}} {
		var ch *client.Channel
		if ch, err = conn.Channel(ctx); err != nil {
			return err
		}
		if _, err = ch.Change(ctx, op); err == nil {
			return ch.Close(ctx)
		} else if !isNotFound(err) {
			break
		}
	}
	return fmt.Errorf("cannot declare the queue: %w", err)
}

func isNotFound(err error) bool {
	refusal, ok := errors.AsType[*mq.Error](err)
	return ok && refusal.Code == mq.NotFound
}

// withGrace returns a context that ends with errInterrupted, stopGrace after ctx has ended.
func withGrace(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	graceful, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, func() { cancel(errInterrupted) }) })
	return graceful, cancel
}

func countMessages(n int64) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}
