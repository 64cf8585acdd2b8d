package mq

import "context"

// Author identifies the user who requested a change, and the interface used.
type Author struct {
	User    string
	Address string // of the client
	Via     string // amqp, stomp, http or ctl
}

type authorKey struct{}

// By returns a context that carries a as the Author of its operations.
func By(ctx context.Context, a Author) context.Context {
	return context.WithValue(ctx, authorKey{}, a)
}

// AuthorOf returns the Author of ctx. It returns false for operations that a node started itself.
func AuthorOf(ctx context.Context) (Author, bool) {
	a, ok := ctx.Value(authorKey{}).(Author)
	return a, ok
}
