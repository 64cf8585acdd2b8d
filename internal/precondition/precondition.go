// Package precondition carries the condition of a request, such as the version that it expects of a definition, to the code
// that proposes its change.
package precondition

import "context"

type key struct{}

// With returns a context in which the write that a condition names happens only if the condition holds. The operations that
// would be committed together with that write fail with it. All others are unaffected.
func With[C any](ctx context.Context, condition C) context.Context {
	return context.WithValue(ctx, key{}, condition)
}

// Of returns the condition of a context.
func Of[C any](ctx context.Context) (condition C, isSet bool) {
	condition, isSet = ctx.Value(key{}).(C)
	return condition, isSet
}
