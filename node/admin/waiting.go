package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/broker/route/address"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// waitingKinds has the reasons for handovers other than dead letters.
var waitingKinds = map[address.Reason]api.StallKind{
	address.DelayOver: api.StallDelayed, address.Moved: api.StallMoved, address.Committed: api.StallCommitted, address.Published: api.StallMQTT,
}

// ListWaiting returns the messages of a vhost that wait for their destinations. It checks no permission.
func (s Messages) ListWaiting(ctx context.Context, vhost string) (api.WaitingList, error) {
	all, problems, err := s.Broker.ListWaiting(ctx, vhost)
	list := api.WaitingList{Items: []api.Waiting{}}
	if len(problems) > 0 {
		list.Warning = "the list is incomplete: " + strings.Join(problems, "; ")
	}
	v, byKey := s.Broker.View(), map[string]api.Waiting{}
	for _, w := range all {
		item := api.Waiting{Source: w.Queue, Kind: cmp.Or(waitingKinds[w.Why], api.StallDeadLetters), Destinations: queueNamesIn(v, vhost, w.Destinations)}
		if item.Kind == api.StallMQTT {
			item.Source = "" // the queues of sessions are hidden
		}
		key := fmt.Sprintf("%q %s %q", item.Source, item.Kind, item.Destinations) // several groups can have the same source
		item.Messages, item.Seconds = byKey[key].Messages+w.Messages, max(byKey[key].Seconds, w.ForMs/1000)
		byKey[key] = item
	}
	for _, item := range byKey {
		list.Items = append(list.Items, item)
	}
	slices.SortFunc(list.Items, func(a, b api.Waiting) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Kind, b.Kind), slices.Compare(a.Destinations, b.Destinations))
	})
	return list, err
}

func queueNamesIn(v *meta.View, vhost string, ids []mq.QueueID) []string {
	names := []string{}
	for _, id := range ids {
		q := v.QueueByID(id)
		if q != nil && q.VHost == vhost && q.Role == meta.ClientQueue {
			names = append(names, q.Name)
		}
	}
	slices.Sort(names)
	return names
}

// DropWaiting drops the messages that wait only for the given queues of a vhost. Like a purge, it requires read
// permission on each. The count is also valid after an error.
func (s Messages) DropWaiting(ctx context.Context, caller api.Caller, vhost string, queues []*meta.Queue) (uint64, error) {
	mayPurge := func(g *permit.Grant) error {
		for _, q := range queues {
			err := g.Take(ctx, q)
			if err != nil {
				return err
			}
		}
		return nil
	}
	dropped, problems, err := s.Broker.DropWaiting(ctx, queues, func() error { return s.authorize(ctx, caller, vhost, mayPurge) })
	if err == nil && len(problems) > 0 {
		err = mq.Errorf(mq.InternalError, "waiting messages dropped: %d. Others may remain, so try again: %s", dropped, strings.Join(problems, "; "))
	}
	return dropped, err
}
