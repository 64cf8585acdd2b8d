package timeline

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/diagnosis"
	"warren/management/role"
	"warren/mq"
	"warren/mq/format"
)

const (
	// queueSearchTime bounds the search of all queues, which have no index of IDs.
	queueSearchTime = 10 * time.Second
	// siftTime is the part of that for ruling out queues.
	siftTime = 3 * time.Second
	// exhaustiveMax is the number of queues up to which even those that the statistics show as empty are searched.
	exhaustiveMax = 100
)

// searchQueues returns the matching messages in queues, and adds caveats to f for the places that may have more. It
// reads the shortest queues first.
func (s *Service) searchQueues(ctx context.Context, v role.View, caller api.Caller, query Search, f *Found) (found []Message, err error) {
	if query.ID == "" || query.Exchange != "" || query.Before != (Cursor{}) {
		return nil, nil
	}
	status, err := s.Status.Status(ctx, 0)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, queueSearchTime)
	defer cancel()
	hasLeader, depths := diagnosis.GroupsWithLeader(&status), s.Rank(ctx, "messages")
	queues := queuesOf(v, query)
	slices.SortStableFunc(queues, func(a, b *meta.Queue) int { return cmp.Compare(depths[a.ID], depths[b.ID]) })

	var unsearched, unsearchable, unreadable []string
	search := func(q *meta.Queue, request api.Browse) {
		request.Search, request.Count = query.ID, MatchesMax
		found, err = s.appendMatches(ctx, found, caller, q, request)
		switch e, isKnown := errors.AsType[*mq.Error](err); {
		case isKnown && e.Code == mq.AccessRefused && !slices.Contains(unreadable, q.Name):
			unreadable = append(unreadable, q.Name)
		case err != nil && !isRefusedOrGone(err) && !slices.Contains(unsearched, q.Name):
			unsearched = append(unsearched, q.Name)
		}
	}

	var filled, keeping []*meta.Queue
	for _, q := range queues {
		_, transient := q.Group.Local()
		switch {
		case q.IsStream():
			unsearchable = append(unsearchable, q.Name)
		case !transient && !hasLeader[uint64(q.Group)]:
			unsearched = append(unsearched, q.Name)
		default:
			if depths[q.ID] > 0 || !q.Exclusive && len(queues) <= exhaustiveMax {
				filled = append(filled, q)
			}
			if arguments.KeepAcksMs(q) > 0 {
				keeping = append(keeping, q)
			}
		}
	}

	for _, q := range s.withoutRuledOut(ctx, caller, filled, query.ID) {
		search(q, api.Browse{})
	}

	// These come last, because they can be far more, and so that a message that is acknowledged meanwhile is found.
	for _, q := range keeping {
		search(q, api.Browse{Acknowledged: true})
	}

	if query.Queue == "" {
		unsearchable = append(unsearchable, delayingExchanges(v, query.VHost, depths)...)
	}
	f.addCaveatAbout(textUnsearched, unsearched)
	f.addCaveatAbout(textUnreadable, unreadable)
	f.addCaveatAbout(textUnsearchable, unsearchable)
	return found, nil
}

// withoutRuledOut saves a request for each short queue that does not have a message with an ID.
func (s *Service) withoutRuledOut(ctx context.Context, caller api.Caller, queues []*meta.Queue, id string) []*meta.Queue {
	ctx, cancel := context.WithTimeout(ctx, siftTime)
	defer cancel()

	isRuledOut := map[mq.QueueID]bool{}
	for _, queue := range s.Messages.Sift(ctx, caller, queues, id) {
		isRuledOut[queue] = true
	}
	return slices.DeleteFunc(queues, func(q *meta.Queue) bool { return isRuledOut[q.ID] })
}

// delayingExchanges returns the visible exchanges in which messages wait.
func delayingExchanges(v role.View, vhost string, depths map[mq.QueueID]float64) (names []string) {
	for id := range depths {
		q := v.Unfiltered().QueueByID(id)
		isDelayed := q != nil && q.Role == meta.RoleDelayed
		if isDelayed && (vhost == "" || vhost == q.VHost) && v.Visibility.Exchange(q.VHost, q.Name) {
			names = append(names, q.Name)
		}
	}
	return names
}

// CheckQueueName returns a caveat if a queue is named that the operator does not see. That is no error, because a
// deleted queue has a history too.
func CheckQueueName(v role.View, vhost, queue string) []diagnosis.Phrase {
	if queue == "" || len(queuesOf(v, Search{VHost: vhost, Queue: queue})) > 0 {
		return nil
	}
	return []diagnosis.Phrase{diagnosis.NewPhrase(textNoQueue, diagnosis.Values{"name": queue})}
}

func queuesOf(v role.View, query Search) (queues []*meta.Queue) {
	for h := range v.VHosts() {
		if query.VHost == "" || query.VHost == h.Name {
			queues = slices.AppendSeq(queues, v.EachQueue(h.Name))
		}
	}
	return slices.DeleteFunc(queues, func(q *meta.Queue) bool { return query.Queue != "" && q.Name != query.Queue })
}

// appendMatches searches one queue. Its leader finds the ID anywhere in a message, which every version can do.
func (s *Service) appendMatches(ctx context.Context, found []Message, caller api.Caller, q *meta.Queue, request api.Browse) ([]Message, error) {
	id := request.Search
	for len(found) <= MatchesMax && ctx.Err() == nil {
		page, err := s.Messages.Browse(ctx, caller, q, request)
		if err != nil {
			return found, err
		}
		for _, item := range page.Items {
			m := Message{
				Subject:       Subject{Kind: Queued, Reason: item.State, VHost: q.VHost, ObjectType: "queue", Object: q.Name},
				TimeMs:        item.AckedMs,
				Position:      item.Position,
				Exchange:      item.Exchange,
				RoutingKey:    item.RoutingKey,
				MessageID:     string(format.MessageID(item.Content)),
				CorrelationID: string(format.CorrelationID(item.Content)),
			}
			if m.MessageID == id || m.CorrelationID == id {
				found = append(found, m)
			}
		}
		if page.Next == nil {
			return found, nil
		}
		request.From = *page.Next
	}
	return found, ctx.Err()
}
