package frontendtest

import (
	"context"

	"warren/mq"
)

// JoinStreamGroup fails: the Broker has no groups of consumers.
func (s *session) JoinStreamGroup(_ context.Context, spec mq.StreamGroupSpec) (mq.StreamMember, error) {
	return nil, mq.Errorf(mq.NotFound, "no stream '%s'", spec.Stream)
}

// Partitions fails: the Broker has no super streams.
func (s *session) Partitions(_ context.Context, superStream string) ([]string, error) {
	return nil, mq.Errorf(mq.NotFound, "no exchange '%s'", superStream)
}

// RouteToStreams fails as Partitions does.
func (s *session) RouteToStreams(ctx context.Context, superStream, _ string) ([]string, error) {
	return s.Partitions(ctx, superStream)
}
