package envelope

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"warren/amqp/wire"
	"warren/cluster/identity"
	"warren/management/timeline"
	"warren/mq/basic"
	"warren/test/harness"
	"warren/test/harness/client"
)

const (
	mistakenClients = 4
	// One in this many mistakes is a login, which costs a connection.
	mistakesPerLogin = 100
	// historyDiskMax is the two rings of refused messages, and some events.
	historyDiskMax = 40 << 20
	// earlyMistake is the queue of an error that precedes the flood, and must outlast it.
	earlyMistake = "early-mistake"
)

// startMistakes starts the clients that fail beside the load, each time with a new name.
func (r *run) startMistakes() {
	if r.load.Mistakes == 0 {
		return
	}

	r.runWithRetry("the early mistake", func(ctx context.Context) error {
		c, err := r.dialAMQP(ctx, 0, "/")
		if err != nil {
			return err
		}
		return c.expectChannelError(wire.AppendMethod(nil, 1, &wire.QueuePurge{Queue: earlyMistake}))
	})

	for i := range mistakenClients {
		r.clients.Go(func() {
			r.runWithRetry(fmt.Sprint("mistaken client ", i), func(ctx context.Context) error { return r.makeMistakes(ctx, i%len(r.nodes)) })
		})
	}
}

func (r *run) makeMistakes(ctx context.Context, node int) error {
	c, err := r.dialAMQP(ctx, node, "/")
	for err == nil {
		number := r.mistakes.Add(1)
		if number > int64(r.load.Mistakes) {
			return nil
		}

		name := fmt.Sprint(strings.Repeat("x", 200), number)
		switch {
		case number%mistakesPerLogin == 0:
			site := r.nodes[node].Site()
			_, err = client.API{URL: site.URL, User: name, Password: name, Web: site.Web}.Try(ctx, http.MethodGet, "/api/whoami", nil)
		case number%2 == 0:
			err = c.expectChannelError(wire.AppendMethod(nil, 1, &wire.QueuePurge{Queue: name}))
		default:
			err = c.expectChannelError(appendPublishHead(nil, name, name, 0, basic.Properties{Present: basic.HasMessageID, MessageID: name}))
		}
		r.recordProgress()
	}
	return err
}

// expectChannelError sends frames that must close channel 1, and opens it again.
func (c *amqpConn) expectChannelError(frames []byte) error {
	if _, err := c.Write(frames); err != nil {
		return err
	}

	m, err := c.nextMethod()
	if !errors.Is(err, errChannelClosed) {
		return fmt.Errorf("got %v, %v in place of channel.close", m, err)
	}

	if _, err := c.Write(wire.AppendMethod(nil, 1, &wire.ChannelCloseOk{})); err != nil {
		return err
	}
	return c.call(1, &wire.ChannelOpen{})
}

// checkHistory waits for the last mistake. The flood must have displaced nothing, and must not have filled the disk.
func (r *run) checkHistory() {
	if r.load.Mistakes == 0 || !r.await(func() bool { return r.mistakes.Load() >= int64(r.load.Mistakes+mistakenClients) }) {
		return
	}

	for _, want := range []struct{ query, reason string }{{"kind=node", timeline.Started}, {"queue=" + earlyMistake, "not_found"}} {
		var listing timeline.Listing
		r.mustRequest(http.MethodGet, "warren/timeline?"+want.query, nil, &listing)
		if !slices.ContainsFunc(listing.Entries, func(e *timeline.Entry) bool { return e.Reason == want.reason }) {
			r.fail("history", "the timeline of %s has lost its event %s", want.query, want.reason)
		}
	}

	for _, n := range r.nodes {
		if bytes := harness.DiskUsage(filepath.Join(n.Dir(), identity.HistoryDir)); bytes == 0 || bytes > historyDiskMax {
			r.fail("history", "the history of %s has %d KiB", n.Name(), bytes>>10)
		}
	}
}
