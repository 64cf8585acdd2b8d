package mq

import "context"

// Origin names the channel on which a client publishes or receives a message, for the firehose.
type Origin struct {
	Connection string
	Channel    uint16
}

type originKey struct{}

// WithOrigin returns a context that passes an Origin to Session.Get.
func WithOrigin(ctx context.Context, o *Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the Origin of a context, or nil.
func OriginOf(ctx context.Context) *Origin {
	o, _ := ctx.Value(originKey{}).(*Origin)
	return o
}
