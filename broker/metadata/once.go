package metadata

import (
	"context"
	"slices"
	"sync/atomic"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Most operations name their object but not the state they expect. A duplicate would undo changes committed
// after the original: it could delete a recreated vhost or grant a revoked permission. A node that gets no
// response therefore searches the entries it has applied for its operations, and resends them only if they
// are absent.

// appliedEntry is a node in the linked list of applied entries. The Replica references only the tail, so an
// entry is retained only while an earlier proposal is pending.
type appliedEntry struct {
	entry   []byte // nil for a snapshot, whose entries cannot be searched
	results []meta.Result
	next    atomic.Pointer[appliedEntry]
}

// appendApplied extends the list. Apply and Restore call it before they publish the View.
func (m *Replica) appendApplied(e *appliedEntry) { m.lastApplied.Swap(e).next.Store(e) }

var errOutcomeUnknown = &mq.Error{
	Code: mq.InternalError, ChannelOnly: true,
	Text: "the metadata leader did not respond, and it is unknown whether the change was made",
}

// resultsOf returns the results of ops if they were applied after a, and nil otherwise.
func (a *appliedEntry) resultsOf(ops []meta.Op) (results []meta.Result, err error) {
	find := meta.OpsFinder(ops)
	for a = a.next.Load(); a != nil; a = a.next.Load() {
		if a.entry == nil {
			err = errOutcomeUnknown
		} else if index := find(a.entry); index >= 0 && !a.results[index].Stale {
			return slices.Clone(a.results[index : index+len(ops)]), nil
		}
	}
	return nil, err
}

// ProposeOnce commits operations like Propose, but never applies them twice.
//
// Identical operations of another client may be mistaken for these. That is safe because they were not
// acknowledged when this call began: the two are concurrent, and the second would change nothing.
func (m *Replica) ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	if err := m.checkMemory(ctx, ops); err != nil {
		return nil, err
	}
	var results []meta.Result
	err := m.admission.run(ctx, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
		defer cancel()
		results, err = m.Unlogged.Propose(ctx, ops, func() ([]meta.Result, error) {
			return m.proposeOnce(ctx, m.withAttribution(ctx, m.withDisposal(ctx, ops)))
		})
		return m.peers.ClientError(ctx, mq.MetadataGroup, err)
	})
	return results[:min(len(results), len(ops))], m.peers.ClientError(ctx, mq.MetadataGroup, err)
}

// withDisposal keeps what the operations remove out of the trash, if the request is for a permanent removal. It does so
// even if the trash is off, because it may be turned on before they commit.
func (m *Replica) withDisposal(ctx context.Context, ops []meta.Op) []meta.Op {
	if !mq.DisposalOf(ctx).Permanent || !slices.ContainsFunc(ops, meta.MayTrash) {
		return ops
	}
	return append(slices.Clip(ops), meta.Unrecoverable{Count: uint64(len(ops))})
}

// withAttribution adds the author of a request to its operations, if events or the trash need it.
func (m *Replica) withAttribution(ctx context.Context, ops []meta.Op) []meta.Op {
	author, known := mq.AuthorOf(ctx)
	isWanted := m.editsWanted() || slices.ContainsFunc(ops, meta.MayTrash) && m.View().TrashRetentionMs() > 0
	if !known || !isWanted || len(ops) >= meta.OpsMax {
		return ops
	}
	return append(slices.Clip(ops), meta.Attribution{User: author.User, Count: uint64(len(ops))})
}

func (m *Replica) proposeOnce(ctx context.Context, ops []meta.Op) ([]meta.Result, error) {
	if err := m.ReadIndex(ctx); err != nil {
		return nil, err
	}
	startEntry := m.lastApplied.Load()
	for {
		// A retry has no operations. It is applied after the first request if that is ever committed (see
		// propose), and its response confirms that every live node has applied both.
		requests := 0
		response, err := proposeCall.SendFunc(ctx, m.peers.ToMetadata(), func() []byte {
			requests++
			if requests > 1 {
				return nil
			}
			return meta.AppendOps(nil, ops...)
		})
		if err != nil {
			return nil, err
		}
		if requests == 1 {
			return m.awaitResults(ctx, response, len(ops))
		}
		if _, err := m.awaitResults(ctx, response, 0); err != nil {
			return nil, err
		}
		if results, err := startEntry.resultsOf(ops); results != nil || err != nil {
			return results, err
		}
	}
}
