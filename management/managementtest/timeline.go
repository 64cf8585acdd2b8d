package managementtest

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/timeline"
	"warren/mq"
)

// Timeline returns the history of the node, which has only the changes in its metadata.
func (n *Node) Timeline() *timeline.Service {
	return &timeline.Service{Source: emptyHistory{n}, Messages: emptyHistory{n}, Status: n, Rank: n.Rank}
}

type emptyHistory struct{ *Node }

func (emptyHistory) Events(int64) []*timeline.Event { return nil }

func (emptyHistory) SearchRecords(context.Context, timeline.RecordQuery) timeline.RecordResult {
	return timeline.RecordResult{}
}

func (emptyHistory) MayReadRecord(context.Context, api.Caller, string, string, string, string) error {
	return nil
}

func (emptyHistory) Sift(context.Context, api.Caller, []*meta.Queue, string) []mq.QueueID { return nil }
