package history

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"warren/broker/route/loss"
	"warren/internal/fields"
	"warren/internal/sortby"
	"warren/management/timeline"
	"warren/mq"
	"warren/node/peers"
)

const (
	searchCall    = peers.Call[timeline.RecordQuery, timeline.RecordResult](peers.DroppedMessages)
	searchTimeout = 8 * time.Second
	// searchesMax is how many searches read a node's files at once. Each holds one frame.
	searchesMax = 2
	gapsMax     = 200
)

// appendRecordFrame appends the frame for the records of an event: its time, its subject, and loss.Batch.Records.
func appendRecordFrame(b []byte, e *timeline.Event, records []byte) []byte {
	head := fields.AppendUint(fields.AppendInt(nil, e.BeginMs), e.VHostVersion)
	for _, text := range []string{e.Reason, e.VHost, e.ObjectType, e.Object} {
		head = fields.AppendString(head, text)
	}
	return appendFrame(b, head, records)
}

// matchRecords returns the latest records of a frame that match a query, and at most one more than a result has.
func matchRecords(payload []byte, q *timeline.RecordQuery) (records []timeline.Message) {
	if !bytes.Contains(payload, []byte(q.ID)) {
		return nil
	}
	p := fields.Read(payload)
	beginMs, vhostVersion := p.Int(), p.Uint()
	subject := timeline.Subject{Kind: timeline.Dropped, Reason: p.Text(), VHost: p.Text(), ObjectType: p.Text(), Object: p.Text()}
	if !q.Covers(subject, vhostVersion) || beginMs < nowMs()-timeline.Retention.Milliseconds() {
		return nil
	}
	var matches []loss.Record
	for x := range loss.ReadRecords(p.Rest()) {
		if q.ID == "" || string(x.MessageID) == q.ID || string(x.CorrelationID) == q.ID {
			matches = append(matches[max(0, len(matches)-timeline.MatchesMax):], x)
		}
	}
	for _, x := range matches {
		records = append(records, timeline.Message{
			Subject:       subject,
			TimeMs:        beginMs + x.AfterMs,
			Exchange:      string(x.Exchange),
			RoutingKey:    string(x.RoutingKey),
			MessageID:     string(x.MessageID),
			CorrelationID: string(x.CorrelationID),
		})
	}
	return records
}

// SearchRecords implements timeline.Source.
func (r *Recorder) SearchRecords(ctx context.Context, q timeline.RecordQuery) (all timeline.RecordResult) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	responded := map[string]bool{}
	merge := func(node string, result timeline.RecordResult, err error) {
		responded[node] = err == nil
		all.Records = append(all.Records, result.Records...)
		all.Gaps = append(all.Gaps, result.Gaps...)
		all.More = all.More || result.More
	}
	var own timeline.RecordResult
	var ownErr error
	var wg sync.WaitGroup
	wg.Go(func() { own, ownErr = r.searchOwnRecords(ctx, q) })
	peers.CallAll(r.cfg.Peers, func(peer string) (timeline.RecordResult, error) { return searchCall.Send(ctx, r.cfg.Peers, peer, q) }, merge)
	wg.Wait()
	merge(r.cfg.NodeID, own, ownErr)
	all.Gaps = append(all.Gaps, r.gapsOfRemovedNodes(&q)...)
	for _, n := range r.cfg.View().Nodes() {
		if !responded[string(n.ID)] {
			all.SilentNodes = append(all.SilentNodes, n.Name)
		}
	}
	return all
}

func (r *Recorder) searchOwnRecords(ctx context.Context, q timeline.RecordQuery) (result timeline.RecordResult, err error) {
	select {
	case r.searchSlots <- struct{}{}:
		defer func() { <-r.searchSlots }()
	case <-ctx.Done():
		return result, ctx.Err()
	}
	var paths []string
	sizes := map[string]int64{}
	r.withDisk(ctx, func() {
		r.collectLosses()
		r.trimRecords()
		for _, ring := range []*recordRing{&r.flood, &r.rare} {
			for _, part := range ring.parts {
				paths = append(paths, ring.path(part))
				sizes[ring.path(part)] = part.size
			}
		}
	})
	for _, path := range paths {
		if ctx.Err() != nil {
			break
		}
		valid, readErr := readFrames(r.cfg.Files, path, func(payload []byte) {
			result.Records = append(result.Records, matchRecords(payload, &q)...)
			if len(result.Records) > 2*timeline.MatchesMax {
				keepLatest(&result)
			}
		})
		err = cmp.Or(err, readErr)
		_, sizeErr := fileSize(r.cfg.Files, path) // the ring may have deleted the file meanwhile
		if sizeErr == nil && valid < sizes[path] {
			subject := timeline.Subject{Kind: timeline.Omitted, Reason: timeline.Damaged}
			result.Gaps = append(result.Gaps, &timeline.Event{Facts: timeline.Facts{Subject: subject}})
		}
	}
	keepLatest(&result)
	result.Gaps = append(result.Gaps, r.ownGaps(&q)...)
	return result, cmp.Or(err, ctx.Err())
}

func keepLatest(result *timeline.RecordResult) {
	excess := len(result.Records) - timeline.MatchesMax
	if excess > 0 {
		sortby.StableFunc(result.Records, func(a, b timeline.Message) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
		result.Records, result.More = slices.Delete(result.Records, 0, excess), true
	}
}

// gapsOfRemovedNodes returns the events whose records have left the cluster with their node.
func (r *Recorder) gapsOfRemovedNodes(q *timeline.RecordQuery) (gaps []*timeline.Event) {
	v := r.cfg.View()
	for _, e := range r.Events(0) {
		isForeignLoss := e.Kind == timeline.Dropped && e.NodeID != r.cfg.NodeID
		if isForeignLoss && v.NodeByID(mq.NodeID(e.NodeID)) == nil && q.Covers(e.Subject, e.VHostVersion) {
			gap := *e
			gap.Unrecorded = e.Count
			gaps = append(gaps, &gap)
		}
	}
	return gaps
}

// ownGaps returns the events that tell which records this node lacks.
func (r *Recorder) ownGaps(q *timeline.RecordQuery) (gaps []*timeline.Event) {
	for _, e := range r.Events(0) {
		isOmission := e.Kind == timeline.Omitted && (e.Reason == timeline.Records || e.Reason == string(timeline.Dropped))
		if e.NodeID == r.cfg.NodeID && (isOmission || e.Reason == timeline.Recovered || e.Unrecorded > 0 && q.Covers(e.Subject, e.VHostVersion)) {
			gaps = append(gaps, e)
		}
	}
	if len(gaps) > gapsMax {
		rest := &timeline.Event{Facts: timeline.Facts{Subject: timeline.Subject{Kind: timeline.Omitted}}}
		gaps = append(gaps[len(gaps)-gapsMax:], rest)
	}
	return gaps
}
