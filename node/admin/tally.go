package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/management/api"
)

// Tally counts the messages of a queue by a header.
func (s Messages) Tally(ctx context.Context, caller api.Caller, q *meta.Queue, req api.Tally) (api.Tallied, error) {
	if err := s.checkReadable(ctx, caller, q); err != nil {
		return api.Tallied{}, err
	}
	tally, err := s.Broker.Tally(ctx, q, browse.Query{CountBy: req.By, Search: req.Search, Header: req.Header})
	if err != nil {
		return api.Tallied{}, err
	}

	values := slices.SortedFunc(maps.Keys(tally.ByValue), func(a, b string) int {
		return cmp.Or(cmp.Compare(tally.ByValue[b].Total(), tally.ByValue[a].Total()), cmp.Compare(a, b))
	})

	items := []api.ValueCounts{}
	for i, value := range values {
		if i < req.Values {
			items = append(items, api.ValueCounts{Value: value, MessageCounts: messageCounts(*tally.ByValue[value])})
		} else {
			tally.Others.Add(*tally.ByValue[value])
		}
	}
	return api.Tallied{Items: items, Others: messageCounts(tally.Others), QueueID: api.QueueID(q)}, nil
}

func messageCounts(c browse.Counts) api.MessageCounts {
	return api.MessageCounts{Messages: c.Ready + c.Unacked, Ready: c.Ready, Unacked: c.Unacked, Scheduled: c.Scheduled}
}
