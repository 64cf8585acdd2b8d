package stream

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"unicode/utf8"

	"warren/frontend/stream/wire"
	"warren/mq"
)

// streamNameBytesMax is the longest name of a queue in AMQP 0-9-1.
const streamNameBytesMax = 255

// errResponded is the result of a handler that has queued its response itself.
var errResponded = errors.New("already answered")

// handleRequest executes a request and responds to it. An error closes the connection.
func (c *connection) handleRequest(m wire.Request) error {
	ctx, cancel := c.requestContext()
	defer cancel()
	r := wire.ResponseTo(m, wire.OK)
	switch err := c.executeRequest(ctx, m, r); {
	case err == errResponded:
		return nil
	case wire.CodeOf(err) == wire.UnknownFrame:
		return err
	case err != nil:
		r.Code = c.reportError(err)
	}
	c.out.send(r)
	return nil
}

// executeRequest performs a request, and fills in the response.
func (c *connection) executeRequest(ctx context.Context, request wire.Request, r *wire.Response) error {
	switch m := request.(type) {
	case *wire.DeclarePublisher:
		return c.declarePublisher(ctx, m)
	case *wire.DeletePublisher:
		return c.deletePublisher(m)
	case *wire.QueryPublisherSequence:
		return c.querySequence(ctx, m, r)
	case *wire.Subscribe:
		return c.subscribe(ctx, m)
	case *wire.Unsubscribe:
		c.awaitOffsets()
		return c.unsubscribe(m)
	case *wire.QueryOffset:
		return c.queryOffset(ctx, m, r)
	case *wire.ResolveOffsetSpec:
		return c.resolveOffset(ctx, m, r)
	case *wire.StreamStats:
		return c.queryStats(ctx, m, r)
	case *wire.Create:
		return c.createStream(ctx, m)
	case *wire.Delete:
		return c.deleteStream(ctx, m)
	case *wire.CreateSuperStream:
		return c.createSuperStream(ctx, m)
	case *wire.DeleteSuperStream:
		return c.deleteSuperStream(ctx, m)
	case *wire.Partitions:
		return c.queryPartitions(ctx, m, r)
	case *wire.Route:
		return c.queryRoute(ctx, m, r)
	case *wire.Metadata:
		c.out.send(c.buildMetadataResponse(ctx, m))
		return errResponded
	case *wire.ExchangeCommandVersions:
		c.exchangeVersions(m, r)
		return nil
	}
	return unexpectedFrameError(request)
}

// reportError reports an error of the current command, and returns its code.
func (c *connection) reportError(err error) wire.Code {
	code := responseCode(err)
	switch code {
	case wire.StreamDoesNotExist, wire.StreamExists, wire.NoOffset: // normal results of queries
		if c.command == wire.KeyDeclarePublisher || c.command == wire.KeySubscribe {
			c.recordError(err)
		}
		return code
	}

	attrs := []any{"command", c.command.String(), "err", err.Error()}
	if e, ok := errors.AsType[*mq.Error](err); ok {
		attrs = append(attrs, c.conn.Audit(e, c.command.String()))
	} else {
		c.recordError(err)
	}
	if !c.failureLogged && c.conn.Context().Err() == nil { // a client must not be able to flood the log
		c.failureLogged = true
		c.conn.Log.Warn("refused a stream command; further refusals on this connection are not logged", attrs...)
	}
	return code
}

// responseCode returns the response code for an error of the broker or of this package.
func responseCode(err error) wire.Code {
	e, ok := errors.AsType[*mq.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return wire.StreamNotAvailable
	case !ok:
		return wire.CodeOf(err)
	case e.Code == mq.NotFound:
		return wire.StreamDoesNotExist
	case e.Code == mq.AccessRefused:
		return wire.AccessRefused
	case e.Code == mq.InternalError && e.ChannelOnly: // no majority; clients retry after this code
		return wire.StreamNotAvailable
	case e.Code == mq.ResourceError && e.ChannelOnly: // no memory
		return wire.StreamNotAvailable
	case e.Code == mq.InternalError:
		return wire.InternalError
	}
	return wire.PreconditionFailed
}

// withStream opens a stream for one call.
func (c *connection) withStream(ctx context.Context, name string, access mq.StreamAccess, use func(mq.Stream) error) error {
	stream, err := c.session.OpenStream(ctx, name, access)
	if err != nil {
		return err
	}
	defer stream.Close()
	return use(stream)
}

// checkReference checks the reference of a publisher, or the name of a stored offset.
func checkReference(reference string) error {
	if len(reference) > mq.StreamNameBytesMax {
		return wire.Errorf(wire.PreconditionFailed, "the reference is longer than %d bytes", mq.StreamNameBytesMax)
	}
	return nil
}

// createStream declares a stream. As in RabbitMQ, it returns PreconditionFailed if the stream exists with different
// arguments.
func (c *connection) createStream(ctx context.Context, m *wire.Create) error {
	name := strings.NewReplacer("\r", "", "\n", "").Replace(m.Stream) // as the broker does
	if name == "" || len(name) > streamNameBytesMax || !utf8.ValidString(name) || strings.HasPrefix(name, "amq.") {
		return wire.Errorf(wire.PreconditionFailed, "the name of a stream must have 1 to %d bytes of UTF-8, and not the prefix amq", streamNameBytesMax)
	}
	args, err := mq.StreamArguments(m.Arguments.Map())
	if err != nil {
		return err
	}
	_, findErr := c.session.FindStream(ctx, name)
	if findErr != nil && responseCode(findErr) != wire.StreamDoesNotExist {
		return findErr
	}
	if _, err := c.session.Change(ctx, mq.QueueDeclare{Name: name, Durable: true, Args: args}); err != nil || findErr != nil {
		return err
	}
	return wire.Errorf(wire.StreamExists, "the stream exists")
}

func (c *connection) deleteStream(ctx context.Context, m *wire.Delete) error {
	_, findErr := c.session.FindStream(ctx, m.Stream) // QueueDelete checks the permission, but succeeds for a missing queue
	if findErr != nil && responseCode(findErr) != wire.StreamDoesNotExist {
		return findErr
	}
	if _, err := c.session.Change(ctx, mq.QueueDelete{Name: m.Stream, IfStream: true}); err != nil || findErr != nil {
		return cmp.Or(err, findErr)
	}
	c.out.send(wire.ResponseTo(m, wire.OK))
	c.leaveStream(m.Stream)
	return errResponded
}

// queryStats handles StreamStats. It reports -1 for the offsets of an empty stream. The last chunk is also
// the committed chunk, because readers see only committed chunks.
func (c *connection) queryStats(ctx context.Context, m *wire.StreamStats, r *wire.Response) error {
	return c.withStream(ctx, m.Stream, mq.StreamRead, func(stream mq.Stream) error {
		s, err := stream.Stats(ctx)
		if err != nil {
			return err
		}
		first, lastChunk, last := int64(s.First), int64(s.LastChunk), int64(s.Next)-1
		if s.First == s.Next {
			first, lastChunk, last = -1, -1, -1
		}
		r.Statistics = []wire.Statistic{
			{Name: "first_chunk_id", Value: first}, {Name: "last_chunk_id", Value: lastChunk},
			{Name: "committed_chunk_id", Value: lastChunk}, {Name: "committed_offset", Value: last},
		}
		return nil
	})
}
