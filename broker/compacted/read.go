package compacted

import (
	"context"
	"iter"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// readsMax bounds the pages with contents that a node requests from one group at once.
const readsMax = 32

// Get returns the entry of a key, with its content. The version is 0 if the key is absent.
func (s *Store) Get(ctx context.Context, name Name, key string) (Entry, error) {
	page, err := s.Read(ctx, name, Query{From: key, WithContent: true, exact: true})
	if err != nil || len(page.Entries) == 0 {
		return Entry{}, err
	}
	return page.Entries[0], nil
}

// Read returns one page. A queue that does not exist is empty.
func (s *Store) Read(ctx context.Context, name Name, query Query) (Page, error) {
	q, err := s.findQueue(ctx, name)
	if q == nil {
		return Page{}, err
	}
	return s.readPage(ctx, q, &query)
}

// Scan iterates over the entries of all pages, and ends after an error. It reports every key that exists throughout
// the scan, once. With Query.DueBy it reads one page.
func (s *Store) Scan(ctx context.Context, name Name, query Query) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for query, more := query, true; more; {
			page, err := s.Read(ctx, name, query)
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, e := range page.Entries {
				if !yield(e, nil) {
					return
				}
			}
			query.From, more = page.Next, page.More && query.DueBy == 0
		}
	}
}

func (s *Store) readPage(ctx context.Context, q *meta.Queue, query *Query) (Page, error) {
	if query.WithContent {
		slots := s.readSlotsOf(q.Group)
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-ctx.Done():
			return Page{}, s.options.Peers.ClientError(ctx, q.Group, ctx.Err())
		}
	}

	limited := *query
	limited.Limit = min(max(query.Limit, 0), pageEntries)
	return CallRead.Send(ctx, s.options.Peers.ToQueueLarge(q.ID, peer.In(q.Group)), limited)
}

func (s *Store) readSlotsOf(g mq.GroupID) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readSlots[g] == nil {
		s.readSlots[g] = make(chan struct{}, readsMax)
	}
	return s.readSlots[g]
}

// AwaitArrival waits until the destinations of Outcome.HandedOver have the message, except for those that are full,
// which get it later. That takes as long as one of them is unavailable. A seq of 0 needs no wait.
func (s *Store) AwaitArrival(ctx context.Context, name Name, seq mq.Seq) error {
	q := s.options.Meta.View().CompactedQueue(name.VHost, name.Queue)
	if q == nil || seq == 0 {
		return nil
	}
	_, err := peer.CallKeyArrival.Send(ctx, s.options.Peers.ToQueue(q.ID, peer.In(q.Group), nil), seq)
	return err
}
