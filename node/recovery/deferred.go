package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// A queue can have more bindings than fit into one metadata entry, and deleting the queue removes them from
// the metadata. So the entry that deletes it stores the remaining operations in settings, and each setting is
// deleted by the entry that applies its operations. A crash or failover therefore cannot lose a binding.

const (
	deferredPrefix = "recovery_deferred/"
	// opsPerBatch leaves the other half of the first entry to the settings.
	opsPerBatch = meta.OpsMax / 2
)

// commitAll commits any number of operations, in order.
func commitAll(ctx context.Context, ops []meta.Op, view func() *meta.View, propose Propose) error {
	if len(ops) <= meta.OpsMax {
		return propose(ctx, ops...)
	}
	first := slices.Clone(ops[:opsPerBatch])
	for batch := range slices.Chunk(ops[opsPerBatch:], opsPerBatch) {
		first = append(first, meta.SettingPut{Name: fmt.Sprintf("%s%04d", deferredPrefix, len(first)), Value: string(meta.AppendOps(nil, batch...))})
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
