package metadata

import (
	"context"
	"slices"
	"sync/atomic"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Most operations name their object, and not the state that they expect. A second copy of one would
// undo what was committed after the first: it would delete a vhost that was made again, or grant a
// permission that was revoked. So a node that gets no response looks for its operations in the log,
// which it applies itself, and sends them again only if they are not there.

// appliedEntry is a link in the chain of the entries that this node applies. The Replica has the last
// link alone, so an entry stays in memory only while a proposal from before it waits.
type appliedEntry struct {
	entry   []byte // nil for a snapshot, which hides its entries
	results []meta.Result
	next    atomic.Pointer[appliedEntry]
}

// appendApplied adds a link. Apply and Restore call it before they publish the View.
func (m *Replica) appendApplied(e *appliedEntry) { m.last.Swap(e).next.Store(e) }

var errOutcomeUnknown = &mq.Error{
	Code: mq.InternalError, ChannelOnly: true,
	Text: "the metadata leader did not respond, and it is unknown whether the change was made",
}

// resultsOf returns the results of operations that were applied after this link, nil if they were not.
func (a *appliedEntry) resultsOf(ops []meta.Op) (results []meta.Result, err error) {
	find := meta.Finder(ops)
	for a = a.next.Load(); a != nil; a = a.next.Load() {
		if a.entry == nil {
			err = errOutcomeUnknown
		} else if at := find(a.entry); at >= 0 && !a.results[at].Stale {
			return slices.Clone(a.results[at : at+len(ops)]), nil
		}
	}
	return nil, err
}

// ProposeOnce is Propose for operations that must not be applied twice.
//
// Equal operations of another client may be taken for these. That is safe because those were not
// acknowledged when this call began: the two are concurrent, and the second would change nothing.
func (m *Replica) ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	results, err := m.proposeOnce(ctx, m.withAttribution(ctx, ops))
	return results[:min(len(results), len(ops))], err
}

// withAttribution adds the author of a request to its operations, if events need it.
func (m *Replica) withAttribution(ctx context.Context, ops []meta.Op) []meta.Op {
	author, known := mq.AuthorOf(ctx)
	if !known || !m.watched() || len(ops) >= meta.OpsMax || m.View().Level() < meta.LevelLinks {
		return ops
	}
	return append(slices.Clip(ops), meta.Attribution{User: author.User, Count: uint64(len(ops))})
}

func (m *Replica) proposeOnce(ctx context.Context, ops []meta.Op) ([]meta.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	if err := m.ReadIndex(ctx); err != nil {
		return nil, err
	}
	since := m.last.Load()
	for {
		// A repeated request has no operations. It is applied behind the first one if that is ever
		// committed (see propose), and its response says that every live node has applied both.
		requests := 0
		response, err := m.peers.AskLeader(ctx, peer.CallPropose, mq.MetadataGroup, func(mq.IncarnationID) []byte {
			if requests++; requests > 1 {
				return nil
			}
			return meta.AppendOps(nil, ops...)
		}, nil)
		if err != nil {
			return nil, err
		}
		if requests == 1 {
			return m.awaitResults(ctx, response, len(ops))
		}
		if _, err := m.awaitResults(ctx, response, 0); err != nil {
			return nil, err
		}
		if results, err := since.resultsOf(ops); results != nil || err != nil {
			return results, err
		}
	}
}
