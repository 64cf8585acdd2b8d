package session

import (
	"context"

	"warren/broker/streamclient"
	"warren/mq"
)

// OpenStream opens a stream, after checking the permission for its name.
func (s *Session) OpenStream(ctx context.Context, name string, access mq.StreamAccess) (mq.Stream, error) {
	if err := s.home.Streams.Permit(ctx, s.streamUser(), name, access); err != nil {
		return nil, err
	}
	q, err := s.home.Streams.Lookup(ctx, s.vhost, name)
	if err != nil {
		return nil, err
	}
	return s.home.Streams.OpenFor(q, s.streamUser()), nil
}

// FindStream returns the names of the nodes that have a stream, the leader first.
func (s *Session) FindStream(ctx context.Context, name string) ([]string, error) {
	q, err := s.home.Streams.Lookup(ctx, s.vhost, name)
	if err != nil {
		return nil, err
	}
	return s.home.Streams.ReplicaNames(q), nil
}

func (s *Session) streamUser() streamclient.User {
	return streamclient.User{Conn: s.conn, Access: s.topology.Access(), Touch: s.touch, Flush: s.Flush}
}
