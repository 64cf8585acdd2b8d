package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// A queue can have more bindings than one entry of the metadata holds operations, and after its deletion the
// metadata no longer have them. So the entry that deletes it stores the operations that do not fit in settings, and
// each setting is deleted by the entry that carries its operations. No crash or failover can lose a binding then.

const (
	deferredPrefix = "recovery_deferred/"
	// partOps leaves the other half of the first entry to the settings.
	partOps = meta.OpsMax / 2
)

// commitAll commits any number of operations, in their order.
func commitAll(ctx context.Context, ops []meta.Op, view func() *meta.View, propose Propose) error {
	if len(ops) <= meta.OpsMax {
		return propose(ctx, ops...)
	}
	first := slices.Clone(ops[:partOps])
	for part := range slices.Chunk(ops[partOps:], partOps) {
		first = append(first, meta.SettingPut{Name: fmt.Sprintf("%s%04d", deferredPrefix, len(first)), Value: string(meta.AppendOps(nil, part...))})
	}
	if err := propose(ctx, first...); err != nil {
		return err
	}
	return commitDeferred(ctx, view(), propose)
}

// commitDeferred commits the operations that commitAll has stored, on this node or another.
func commitDeferred(ctx context.Context, v *meta.View, propose Propose) error {
	for s := range v.Settings() {
		if !strings.HasPrefix(s.Name, deferredPrefix) {
			continue
		}
		ops, err := meta.ParseOps([]byte(s.Value))
		if err != nil {
			return fmt.Errorf("setting %s: %w", s.Name, err)
		}
		if err := propose(ctx, append(ops, meta.SettingDelete{Name: s.Name})...); err != nil {
			return err
		}
	}
	return nil
}
