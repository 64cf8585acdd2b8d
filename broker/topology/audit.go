package topology

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// proposeAudited commits operations together with an audit record of their author. Operations without an
// author, or on transient objects, are committed without one. Operations that would change nothing are not
// committed.
func proposeAudited(ctx context.Context, m Catalog, ops ...meta.Op) ([]meta.Result, error) {
	if noOp, err := isNoOp(ctx, m, ops); noOp || err != nil {
		return resultsWithoutLog(ctx, m.View(), ops), err
	}
	v := m.View()
	audits, auditedCount := summarizeAudits(ctx, m, v, ops, make([]meta.Result, len(ops)))
	author, hasAuthor := mq.AuthorOf(ctx)
	if !hasAuthor || auditedCount == 0 {
		return proposeGuarded(ctx, m, ops...)
	}
	results, err := proposeWithAudits(ctx, m, v, ops, newAuditSlot(author, m.NowMs()), audits, auditedCount)
	emitEvents(ctx, m, v, author, ops, results, err)
	return results, err
}

// proposeWithAudits commits operations together with the audits that summarize them.
func proposeWithAudits(ctx context.Context, m Catalog, v *meta.View, ops []meta.Op, slot auditSlot, audits []meta.Audit, auditedCount int) ([]meta.Result, error) {
	if len(ops) > meta.OpsMax-meta.AuditsKept {
		return proposeGuarded(ctx, m, ops...)
	}
	putAudit := slot.putOp(audits)
	allResults, err := proposeGuarded(ctx, m, append(append(append([]meta.Op{}, ops...), v.PruneAudits(rand.Uint64())...), putAudit)...)
	if err != nil {
		return nil, err
	}
	results := allResults[:len(ops)]
	if results[0].Stale {
		return results, nil
	}
	// Remove rejected operations from the audit. If this fails, the audit overstates the changes.
	switch audits, appliedCount := summarizeAudits(ctx, m, v, ops, results); appliedCount {
	case auditedCount:
	case 0:
		_, _ = m.ProposeOnce(ctx, meta.SettingDelete{Name: putAudit.Name})
	default:
		_, _ = m.ProposeOnce(ctx, slot.putOp(audits))
	}
	return results, nil
}

// emitEvents emits an event for each audited change. It skips rejected operations, and stale ones, which are
// retried.
func emitEvents(ctx context.Context, m Catalog, v *meta.View, author mq.Author, ops []meta.Op, results []meta.Result, err error) {
	for i, op := range ops {
		a, audited := auditOf(v, op, m.NowMs())
		if !audited || v.IsNoOp(op) || err == nil && (results[i].Err != nil || results[i].Stale) {
			continue
		}
		if isPermanentRemoval(ctx, op) {
			a.Detail = meta.MarkPermanent(a.Detail)
		}
		e := eventOf(a, author)
		if err != nil {
			e.Result, e.Reason = mq.EventUnsure, err.Error()
		}
		m.Note(e)
	}
}

func isPermanentRemoval(ctx context.Context, op meta.Op) bool {
	return mq.DisposalOf(ctx).Permanent && meta.MayTrash(op)
}

func eventOf(a meta.Audit, author mq.Author) mq.Event {
	return mq.Event{Action: a.Action, By: author, VHost: a.VHost, Object: a.Name, Detail: a.Detail, Result: mq.EventDone}
}

// isNoOp reports whether the operations would change nothing on any node.
func isNoOp(ctx context.Context, m Catalog, ops []meta.Op) (bool, error) {
	allUnchanged := func(v *meta.View) bool {
		for _, op := range ops {
			if !v.IsNoOp(op) {
				return false
			}
		}
		return true
	}
	if !allUnchanged(m.View()) {
		return false, nil
	}
	if err := m.ReadIndex(ctx); err != nil { // the local View may be stale
		return false, fmt.Errorf("confirm with the metadata leader: %w", err)
	}
	v := m.View()
	if !allUnchanged(v) {
		return false, nil
	}
	return true, m.AwaitVisible(ctx, v.Index())
}

// summarizeAudits counts the operations that are audited, change v and were not rejected. It returns one
// audit per vhost, based on its first operation, because a role may see one vhost and not another.
func summarizeAudits(ctx context.Context, m Catalog, v *meta.View, ops []meta.Op, results []meta.Result) (audits []meta.Audit, n int) {
	indexByVHost := map[string]int{} // into audits
	for i, op := range ops {
		a, audited := auditOf(v, op, m.NowMs())
		if !audited || results[i].Err != nil || v.IsNoOp(op) {
			continue
		}
		n++

		index, known := indexByVHost[a.VHost]
		if known {
			audits[index].Others++
		} else {
			index = len(audits)
			indexByVHost[a.VHost], audits = index, append(audits, a)
		}

		// The summary is marked once, even if the removal is among its other changes.
		if isPermanentRemoval(ctx, op) {
			audits[index].Detail = meta.MarkPermanent(meta.UnmarkPermanent(audits[index].Detail))
		}
	}
	return audits, n
}

// auditSlot holds the author, time and storage number of an audit record.
type auditSlot struct {
	author mq.Author
	timeMs int64
	number uint64
}

func newAuditSlot(author mq.Author, nowMs int64) auditSlot {
	return auditSlot{author, nowMs, uint64(time.Now().Nanosecond())<<32 | uint64(rand.Uint32())}
}

// putOp returns the operation that stores the audits, replacing earlier ones with the same slot.
func (s auditSlot) putOp(audits []meta.Audit) meta.SettingPut {
	a := audits[0]
	a.TimeMs, a.User, a.Address, a.Via = s.timeMs, s.author.User, s.author.Address, s.author.Via
	return a.Put(s.number, audits[1:]...)
}

// auditQueueAction audits a removal that was not a metadata operation, unless the queue is transient.
func auditQueueAction(ctx context.Context, m Catalog, action string, q *meta.Queue, with ...meta.Op) {
	if q.Owner != 0 {
		return
	}

	audit := meta.Audit{Action: action, VHost: q.VHost, Name: q.Name}
	if mq.DisposalOf(ctx).Permanent {
		audit.Detail = meta.MarkPermanent("")
	}
	auditAction(ctx, m, audit, with...)
}

// auditAction commits the audit of an action that has an author, in one entry with other operations.
func auditAction(ctx context.Context, m Catalog, audit meta.Audit, with ...meta.Op) {
	author, ok := mq.AuthorOf(ctx)
	if !ok {
		return
	}

	m.Note(eventOf(audit, author))
	ops := append(m.View().PruneAudits(rand.Uint64()), newAuditSlot(author, m.NowMs()).putOp([]meta.Audit{audit}))
	_, _ = m.ProposeOnce(ctx, append(ops, with...)...) // the action has already succeeded
}

// Audit records an operator's action that was not a metadata operation.
func (o *Operator) Audit(ctx context.Context, audit meta.Audit) { auditAction(ctx, o.Catalog, audit) }

// CommitGuarded commits operations that need no validation, with their audits. They may take several log entries, and
// each begins with the condition that guard returns for its number of operations. The result is the first error.
func (o *Operator) CommitGuarded(ctx context.Context, guard func(count int) meta.Op, ops []meta.Op) error {
	for batch := range splitBatches(ops) {
		results, err := proposeAll(ctx, o.Catalog, append([]meta.Op{guard(len(batch))}, batch...)...)
		if err != nil {
			return err
		}

		for _, r := range results {
			if r.Err != nil {
				return r.Err
			}
		}
	}
	return nil
}
