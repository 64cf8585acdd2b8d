package topology

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/internal/precondition"
	"warren/mq"
)

// conditionFor returns the condition of a request, if ops write the definition that it is about.
func conditionFor(ctx context.Context, v *meta.View, ops []meta.Op) (_ meta.IfVersion, applies bool) {
	condition, isSet := precondition.Of[meta.IfVersion](ctx)
	condition.Count = uint64(len(ops))
	return condition, isSet && slices.ContainsFunc(ops, func(op meta.Op) bool { return v.RefOf(op) == condition.Ref })
}

// checkCondition returns the failure of a request's condition, for operations that are not proposed.
func checkCondition(ctx context.Context, v *meta.View, ops ...meta.Op) *mq.Error {
	if condition, applies := conditionFor(ctx, v, ops); applies {
		return condition.Check(v)
	}
	return nil
}

// resultsWithoutLog returns the results of such operations.
func resultsWithoutLog(ctx context.Context, v *meta.View, ops []meta.Op) []meta.Result {
	return slices.Repeat([]meta.Result{{Err: checkCondition(ctx, v, ops...)}}, len(ops))
}

// proposeGuarded is Catalog.ProposeOnce with the condition of the request. The condition is in the same entry as the
// operations, so no other change can come between them.
func proposeGuarded(ctx context.Context, m Catalog, ops ...meta.Op) ([]meta.Result, error) {
	v := m.View()
	condition, applies := conditionFor(ctx, v, ops)
	switch {
	case !applies:
		return m.ProposeOnce(ctx, ops...)
	case condition.Check(v) != nil:
		return resultsWithoutLog(ctx, v, ops), nil
	case v.Level() < meta.LevelConditions: // during an upgrade, that check has to do
		return m.ProposeOnce(ctx, ops...)
	}

	results, err := m.ProposeOnce(ctx, append([]meta.Op{condition}, ops...)...)
	if err != nil {
		return nil, err
	}
	return results[1:], nil
}
