package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// A recovery deletes and redeclares a queue, and then restores its bindings. These operations may not fit
// into one metadata entry. Deleting the queue also deletes its bindings from the metadata, so a crash between
// two entries would lose them.
//
// To prevent that, the first entry also stores the operations that do not fit, in batches, as metadata
// settings. Each later entry applies one batch and deletes the setting that held it. After a crash or a
// failover, any node can apply the remaining batches.

const (
	// deferredPrefix starts the name of each setting that stores a batch.
	deferredPrefix = "recovery_deferred/"
	// opsPerBatch is the number of operations in a batch. It is half of the limit for an entry, because the
	// first entry holds both the first batch and one SettingPut for each later batch.
	opsPerBatch = meta.OpsMax / 2
)

// commitAll commits any number of operations, in order.
func commitAll(ctx context.Context, ops []meta.Op, view func() *meta.View, propose Propose) error {
	if len(ops) <= meta.OpsMax {
		return propose(ctx, ops...)
	}
	firstEntry := slices.Clone(ops[:opsPerBatch])
	for batch := range slices.Chunk(ops[opsPerBatch:], opsPerBatch) {
		firstEntry = append(firstEntry, meta.SettingPut{Name: fmt.Sprintf("%s%04d", deferredPrefix, len(firstEntry)), Value: string(meta.AppendOps(nil, batch...))})
	}
	if err := propose(ctx, firstEntry...); err != nil {
		return err
	}
	return commitDeferred(ctx, view(), propose)
}

// commitDeferred commits the batches that commitAll has stored in the metadata settings. That call of
// commitAll may have run on another node.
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
