package command

import (
	"context"
	"fmt"
	"math"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/amount"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// OutdatedPreview refuses a request that would do more than its sender has seen in a preview.
type OutdatedPreview struct{ Reason string }

func (e *OutdatedPreview) Error() string { return e.Reason + ". Nothing was changed" }

// Unwrap gives a command its exit status.
func (e *OutdatedPreview) Unwrap() error { return api.Refused(api.ExitData, "%s", e.Error()) }

// Bound is the most that a request may remove. The zero value allows any number. The count precedes the change, so a new
// limit also acts on the messages that arrive in between, as it does on all later ones.
type Bound struct {
	IsSet bool
	max   int64
}

// ParseBound reads the value of an option or a parameter. It refuses an empty one, which an unset variable gives.
func ParseBound(name, text string) (Bound, error) {
	n, err := amount.Parse(name, text, typed.Count, 0, math.MaxInt64)
	if err != nil {
		return Bound{}, api.Refused(api.ExitUsage, "%v", err)
	}
	return Bound{IsSet: true, max: n}, nil
}

func boundOption() Option {
	return Option{Name: "max-removed", Integer: true, Value: "<n>", Help: "Change nothing if that would remove more messages than this, such as the number in a preview", IsNew: true}
}

// Check refuses a request that would remove too many things of a kind. A negative n is unknown.
func (b Bound) Check(n int64, things string) error {
	switch {
	case !b.IsSet:
		return nil
	case n < 0:
		return &OutdatedPreview{fmt.Sprintf("the %s that this would remove cannot be counted now, because a leader does not respond", things)}
	case n > b.max:
		return &OutdatedPreview{fmt.Sprintf("the number of %s that this would remove is now %d, and the most allowed is %d", things, n, b.max)}
	}
	return nil
}

func (b Bound) checkRemovals(r PolicyRemovals) error {
	if r.UnknownQueues > 0 {
		return b.Check(-1, "messages")
	}
	return b.Check(r.weight(), "messages")
}

// CheckPolicy counts what setting or clearing a policy would remove.
func (b Bound) CheckPolicy(ctx context.Context, e Explainer, v *meta.View, op meta.Op) error {
	if !b.IsSet {
		return nil
	}

	changes, err := PreviewPolicy(ctx, e, v, op)
	if err != nil {
		return err
	}
	return b.checkRemovals(SumRemovals(changes))
}

// CheckImport counts what an import would remove.
func (s QueueChanges) CheckImport(ctx context.Context, plan *definitions.Plan) error {
	if !s.Removal.Bound.IsSet {
		return nil
	}

	byPolicies, updates, err := s.PreviewImport(ctx, plan)
	if err != nil {
		return err
	}

	sum := SumRemovals(byPolicies)
	for _, u := range updates {
		sum.Deleted += u.Removed
		if u.IsUncounted {
			sum.UnknownQueues++
		}
	}
	return s.Removal.Bound.checkRemovals(sum)
}

func (b Bound) checkChange(c api.QueueChange) error {
	if c.IsUncounted {
		return b.Check(-1, "messages")
	}
	return b.Check(c.Removed, "messages")
}

// beginRemoval applies the options permanent and max-removed to all that a command removes.
func (t *task) beginRemoval(ctx context.Context, c *Command) (_ context.Context, err error) {
	t.removal = NewRemoval(t.view.Unfiltered(), t.operator.Name, c.IsPermanent(t.Request))
	if text, isGiven := t.Options["max-removed"]; isGiven {
		t.removal.Bound, err = ParseBound("--max-removed", text)
	}
	return mq.WithDisposal(ctx, t.removal.Disposal), err
}
