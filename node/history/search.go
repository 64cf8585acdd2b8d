package history

import (
	"bytes"
	"cmp"
	"context"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"warren/broker/route/loss"
	"warren/cluster/rpc"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/management/timeline"
	"warren/mq"
	"warren/node/peers"
)

const (
	searchTimeout = 8 * time.Second
	// searchesMax is how many searches read a node's files at once. Each holds one frame.
	searchesMax = 2
	gapsMax     = 200
)

var searchCall = remote.JSON[timeline.RecordQuery, timeline.RecordResult](peers.DroppedMessages)

// appendRecordFrame appends the frame for the records of an event: its time, its subject, and loss.Batch.Records.
func appendRecordFrame(b []byte, e *timeline.Event, records []byte) []byte {
	head := fields.AppendUint(fields.AppendInt(nil, e.BeginMs), e.VHostVersion)
	for _, text := range []string{e.Reason, e.VHost, e.ObjectType, e.Object} {
		head = fields.AppendString(head, text)
	}
	return appendFrame(b, head, records)
}

// matchRecords returns the latest records of a frame that match a query, and at most one more than a page has. place is the
// timeline.Message.Place of its first record.
func (r *Recorder) matchRecords(payload []byte, place uint64, q *timeline.RecordQuery) (records []timeline.Message) {
	if !bytes.Contains(payload, []byte(q.ID)) {
		return nil
	}

	p := fields.Read(payload)
	beginMs, vhostVersion := p.Int(), p.Uint()
	subject := timeline.Subject{Kind: timeline.Dropped, Reason: p.Text(), VHost: p.Text(), ObjectType: p.Text(), Object: p.Text()}
	areRefused, isCovered := subject.ObjectType == publisherType, q.Covers(subject, vhostVersion)
	if areRefused {
		isCovered = q.CoversRefused(subject.VHost, vhostVersion)
	}
	isExpired := beginMs < retainedSinceMs(r.cfg.Clock)
	if !isCovered || isExpired || !q.Reaches(timeline.Cursor{TimeMs: beginMs}) {
		return nil
	}

	type match struct {
		loss.Record
		timeline.Cursor
	}
	var matches []match
	for x := range loss.ReadRecords(p.Rest()) {
		place++
		at := timeline.Cursor{TimeMs: beginMs + x.AfterMs, Place: place}
		hasID := q.ID == "" || string(x.MessageID) == q.ID || string(x.CorrelationID) == q.ID
		if hasID && q.Reaches(at) && (!areRefused || q.SelectsRefused(string(x.Exchange), string(x.RoutingKey))) {
			matches = append(matches, match{x, at})
		}
	}

	// The records of messages that were read from disk come last, whatever their time.
	slices.SortFunc(matches, func(a, b match) int { return a.Compare(b.Cursor) })
	for _, x := range matches[max(0, len(matches)-q.PageSize()-1):] {
		m := timeline.Message{
			Subject:       subject,
			TimeMs:        x.TimeMs,
			Place:         x.Place,
			Exchange:      string(x.Exchange),
			RoutingKey:    string(x.RoutingKey),
			MessageID:     string(x.MessageID),
			CorrelationID: string(x.CorrelationID),
		}
		if areRefused {
			m.User, m.ObjectType, m.Object = subject.Object, "exchange", cmp.Or(m.Exchange, timeline.DefaultExchange)
		}
		records = append(records, m)
	}
	return records
}

// firstPlace returns the place of a file. It is arbitrary, so that it tells nothing about the file.
func firstPlace(nodeID, path string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(nodeID + path))
	return h.Sum64() >> 1
}

// SearchRecords implements timeline.Source.
func (r *Recorder) SearchRecords(ctx context.Context, q timeline.RecordQuery) (all timeline.RecordResult) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	responded := map[string]bool{}
	var horizon timeline.Cursor // older records may follow some that a node has not sent yet
	merge := func(node string, result timeline.RecordResult, err error) {
		responded[node] = err == nil
		if result.More && len(result.Records) > 0 && result.Records[0].Cursor().Compare(horizon) > 0 {
			horizon = result.Records[0].Cursor()
		}
		all.Records = append(all.Records, result.Records...)
		all.Gaps = append(all.Gaps, result.Gaps...)
		all.More = all.More || result.More
	}

	var own timeline.RecordResult
	var ownErr error
	var wg sync.WaitGroup
	wg.Go(func() { own, ownErr = r.searchOwnRecords(ctx, q) })
	peers.CallAll(r.cfg.Peers, func(peer string) (timeline.RecordResult, error) {
		return searchCall.Send(ctx, rpc.To(r.cfg.Peers, peer), q)
	}, merge)
	wg.Wait()
	merge(r.cfg.NodeID, own, ownErr)

	all.Records = slices.DeleteFunc(all.Records, func(m timeline.Message) bool { return m.Cursor().Compare(horizon) < 0 })
	keepLatest(&all, q.PageSize())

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

	result.IsPaged = true
	var paths []string
	sizes := map[string]int64{}
	r.withDisk(ctx, func() {
		r.collectLosses()
		r.collectRefusedMessages()
		r.trimRecords()
		for _, ring := range r.rings() {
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
		place := firstPlace(r.cfg.NodeID, path)
		valid, readErr := readFrames(r.cfg.Files, path, func(payload []byte) {
			result.Records = append(result.Records, r.matchRecords(payload, place, &q)...)
			place += frameBytesMax // more than it has records
			if len(result.Records) > 2*q.PageSize() {
				keepLatest(&result, q.PageSize())
			}
		})
		err = cmp.Or(err, readErr)
		_, sizeErr := fileSize(r.cfg.Files, path) // the ring may have deleted the file meanwhile
		if sizeErr == nil && valid < sizes[path] {
			subject := timeline.Subject{Kind: timeline.Omitted, Reason: timeline.Damaged}
			result.Gaps = append(result.Gaps, &timeline.Event{Facts: timeline.Facts{Subject: subject}})
		}
	}
	keepLatest(&result, q.PageSize())
	fitResponse(&result)
	result.Gaps = append(result.Gaps, r.ownGaps(&q)...)
	return result, cmp.Or(err, ctx.Err())
}

// keepLatest sorts the records, and drops all but the last n.
func keepLatest(result *timeline.RecordResult, n int) {
	slices.SortFunc(result.Records, func(a, b timeline.Message) int { return a.Cursor().Compare(b.Cursor()) })
	if excess := len(result.Records) - n; excess > 0 {
		result.Records, result.More = slices.Delete(result.Records, 0, excess), true
	}
}

// fitResponse drops the oldest records until the rest fits into a response to another node.
func fitResponse(result *timeline.RecordResult) {
	page, _ := peers.FillPage(len(result.Records), func(i int) any { return &result.Records[len(result.Records)-1-i] }) // it cannot fail
	keepLatest(result, len(page))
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
		lacksRefused := e.Reason == timeline.RefusedRecords && q.SeesRefused()
		isOmission := e.Kind == timeline.Omitted && (e.Reason == timeline.Records || e.Reason == string(timeline.Dropped) || lacksRefused)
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
