package peers

import (
	"context"
	"encoding/json"

	"warren/cluster/rpc"
	"warren/internal/remote"
)

// PageBytesMax is the maximum size of a page, well below the response size limit. A single item may exceed
// it, such as a connection with a frame full of client properties.
const PageBytesMax = 1 << 20

// ReadPages fetches pages, starting at cursor 0, until the cursor stops advancing. The list may change
// between pages. On error it also returns the items read so far.
func ReadPages[T any](fetch func(after uint64) (items []T, next uint64, err error)) (all []T, err error) {
	for after := uint64(0); ; {
		items, next, err := fetch(after)
		if err != nil {
			return all, err
		}
		all = append(all, items...)
		if next <= after {
			return all, nil
		}
		after = next
	}
}

// FillPage encodes as many of count items as fit into a page, and at least one.
func FillPage(count int, item func(i int) any) (page []json.RawMessage, err error) {
	size := 0
	for i := range count {
		b, err := json.Marshal(item(i))
		if err != nil {
			return nil, err
		}
		if size += len(b) + 1; size > PageBytesMax && i > 0 {
			break
		}
		page = append(page, b)
	}
	return page, nil
}

// List is the kind of the request for a list of T that is paged by position.
type List[T any] remote.Kind

// Filter restricts a list to a vhost, or to one of its queues.
type Filter struct {
	VHost string `json:"vhost,omitempty"`
	Queue string `json:"queue,omitempty"`
	// Connection names the connection whose sessions are listed.
	Connection string `json:"connection,omitempty"`
	// FirstClientID and LastClientID are the inclusive range of the clients whose subscriptions are listed.
	FirstClientID string `json:"first_client_id,omitempty"`
	LastClientID  string `json:"last_client_id,omitempty"`
}

type listRequest struct {
	Filter
	After uint64 `json:"after,omitempty"`
}

type listPage[T any] struct {
	Items []T    `json:"items"`
	Next  uint64 `json:"next,omitempty"` // 0 on the last page
}

// Fetch returns the whole list of one peer.
func (l List[T]) Fetch(ctx context.Context, t Transport, peer string, f Filter) ([]T, error) {
	all, err := ReadPages(func(after uint64) ([]T, uint64, error) {
		p, err := remote.JSON[listRequest, listPage[T]](remote.Kind(l)).Send(ctx, rpc.To(t, peer), listRequest{f, after})
		return p.Items, p.Next, err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// AppendAll appends the lists of all responding peers to merged, which initially holds the local list.
func (l List[T]) AppendAll(ctx context.Context, n Network, merged []T, f Filter) []T {
	CallAll(n, func(peer string) ([]T, error) { return l.Fetch(ctx, n, peer, f) }, func(peer string, items []T, err error) {
		merged = append(merged, items...)
		if err != nil {
			n.Log.Warn("a node did not respond and is omitted from the listing", "peer", peer, "err", err)
		}
	})
	return merged
}

// Handle serves this node's list.
func (l List[T]) Handle(t Transport, list func(context.Context, Filter) []T) {
	type pageKey struct {
		peer string
		listRequest
	}
	var remainders Remainders[pageKey, T]
	remote.JSON[listRequest, listPage[json.RawMessage]](remote.Kind(l)).Handle(t, func(ctx context.Context, from string, r listRequest) (p listPage[json.RawMessage], err error) {
		rest := remainders.Take(pageKey{from, r}, func() []T {
			all := list(ctx, r.Filter)
			return all[min(r.After, uint64(len(all))):]
		})
		if p.Items, err = FillPage(len(rest), func(i int) any { return rest[i] }); err == nil && len(p.Items) < len(rest) {
			p.Next = r.After + uint64(len(p.Items))
			remainders.Keep(pageKey{from, listRequest{r.Filter, p.Next}}, rest[len(p.Items):])
		}
		return p, err
	})
}
