package session

import (
	"context"
	"strings"

	"warren/broker/session/directreply"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
)

// Replies starts a consumer of direct replies and returns its reply-to name.
func (s *Session) Replies(sink mq.Sink) (mq.ConsumerID, string, error) {
	id := s.home.consumers.nextID()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0, "", errSessionClosed
	}
	if s.requesters == nil {
		s.requesters = map[mq.ConsumerID]struct{}{}
	}
	s.requesters[id] = struct{}{}
	return id, s.home.Replies.Add(id, s.vhost, s.user, sink), nil
}

func (s *Session) removeRequester(id mq.ConsumerID) {
	s.mu.Lock()
	_, owned := s.requesters[id]
	delete(s.requesters, id)
	s.mu.Unlock()
	if owned {
		s.home.Replies.Remove(id)
	}
}

// changeReplyQueue handles an operation that treats directreply.Queue or a reply-to name as a queue.
func (s *Session) changeReplyQueue(ctx context.Context, op mq.Op) (r mq.Reply, handled bool, err error) {
	switch op := op.(type) {
	case mq.QueueDeclare: // always passive: it checks that the requester exists
		name := topology.Clean(op.Name)
		if !strings.HasPrefix(name, directreply.Queue) {
			return r, false, nil
		}
		if name != directreply.Queue && !s.home.Replies.Exists(ctx, s.vhost, name) {
			return r, true, meta.NoQueue(s.vhost, name)
		}
		return mq.Reply{Queue: name, Consumers: 1}, true, nil
	case mq.QueueBind:
		return r, isReplyName(op.Queue), errBindReply
	case mq.QueueUnbind:
		return r, isReplyName(op.Queue), errBindReply
	case mq.QueuePurge:
		if name := topology.Clean(op.Name); isReplyName(name) {
			return mq.Reply{Queue: name}, true, s.checkReplyName(ctx, name)
		}
	}
	return r, false, nil
}

var errBindReply = mq.Errorf(mq.AccessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue")

func isReplyName(name string) bool {
	return strings.HasPrefix(topology.Clean(name), directreply.Prefix)
}

// checkReplyName returns an error if the client may not read a reply-to name, or if the name refers to no
// cluster member.
func (s *Session) checkReplyName(ctx context.Context, name string) error {
	c, err := s.home.meta.Current(ctx)
	if err != nil {
		return err
	}
	if err := s.topology.Access().Read(c, topology.QueueResource, name); err != nil {
		return err
	}
	if !s.home.Replies.Routable(name) {
		return meta.NoQueue(s.vhost, name)
	}
	return nil
}

// refuseReplyName returns an error if name is a reply-to name, which cannot be consumed from. format is the
// error's text, with verbs for the name and the vhost.
func (s *Session) refuseReplyName(ctx context.Context, name string, code mq.Code, format string) error {
	if !isReplyName(name) {
		return nil
	}
	name = topology.Clean(name)
	if err := s.checkReplyName(ctx, name); err != nil {
		return err
	}
	return mq.Errorf(code, format, name, s.vhost)
}
