package backup

import (
	"bytes"
	"context"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// FinalLetters describes the dead letters of a deleted queue whose handovers may not have begun.
type FinalLetters struct {
	Address *address.Address // its reason is replaced for each message
	AtMs    int64            // the messages that had expired by this time are dead letters
	Held    []mq.Seq         // except these, in ascending order, which consumers had
}

// queueSummary is what a Reader knows about a captured queue before it reads any message.
type queueSummary struct {
	id mq.QueueID
	// hasMessages is set if the queue has any message, hasRecords if one of them has a handover record, and
	// hasDeparting if one of them may be departing; see Capture.isDeparting.
	hasMessages, hasRecords, hasDeparting bool

	closed   bool
	final    FinalLetters // without an address unless the queue is deleted and has a dead-letter exchange
	receipts []byte       // see queue.ParseReceipts
	stamps   queue.Stamps
}

// AddHandovers adds the handover records and the receipts of the queues for which inGroup returns true. The
// caller must still hold the lock under which it called NewCapture or NewStreamCapture.
func (c *Capture) AddHandovers(state *queue.State, inGroup func(mq.QueueID) bool, final map[mq.QueueID]FinalLetters, v *meta.View) {
	c.sourceID, c.view = state.Source(), v
	for _, id := range state.Queues() {
		if !inGroup(id) {
			continue
		}
		q := state.Queue(id)
		s, hasMessages := c.queues[id]
		summary := queueSummary{id: id, hasMessages: hasMessages, closed: q.Closure() != nil, final: final[id], receipts: q.EncodeReceipts()}
		if hasMessages && q.HasHandovers() {
			s.handovers, summary.hasRecords = q.CopyHandovers(), true
			if declared := v.QueueByID(id); declared != nil && arguments.AtomicTransactions(declared.Args) {
				s.isAtomic = true
			}
			summary.hasDeparting = true
			c.queues[id] = s
		}
		if hasMessages || q.Index() != nil {
			summary.stamps = slices.Clone(q.Stamps())
		}
		if hasMessages || summary.stamps != nil || summary.closed || summary.receipts != nil {
			c.summaries = append(c.summaries, summary)
		}
	}
}

// addressCache decodes addresses. Adjacent records usually share one.
type addressCache struct {
	encoded []byte
	address *address.Address
	queues  []mq.QueueID // the destinations, if the address is routed or narrowed
	err     error
}

func (a *addressCache) parse(encoded []byte) (*address.Address, []mq.QueueID, error) {
	if !bytes.Equal(encoded, a.encoded) {
		a.address, a.queues, a.err = address.Parse(encoded)
		a.encoded = encoded
	}
	return a.address, a.queues, a.err
}

// summarize encodes the summary, and returns the in-memory groups that have destinations of the handovers:
//
//	uvarint source ID, then for each queue: uvarint ID | 4 x bool | bytes receipts | bytes final address, and
//	if that is not empty: varint time | uvarint n | n x uvarint seq
//
// If a queue has stamps, a 0 and the stamps precede its ID.
func (c *Capture) summarize() (transient []mq.GroupID) {
	b := fields.AppendUint(nil, c.sourceID)
	for _, s := range c.summaries {
		state := c.queues[s.id]
		for encoded := range state.handovers.Addresses() {
			_, destinations, _ := c.addresses.parse(encoded) // the Reader reports an error
			for _, id := range destinations {
				if q := c.view.QueueByID(id); q != nil && isTransient(q.Group) && !slices.Contains(transient, q.Group) {
					transient = append(transient, q.Group)
				}
			}
		}
		for _, n := range state.notes {
			s.hasDeparting = s.hasDeparting || n.Buried
		}
		b = s.append(b)
	}
	c.summary, c.summaries, c.view = b, nil, nil
	return transient
}

func isTransient(g mq.GroupID) bool {
	_, local := g.Local()
	return local
}

func (s *queueSummary) append(b []byte) []byte {
	if len(s.stamps) > 0 {
		b = s.stamps.AppendTo(append(b, 0))
	}
	b = fields.AppendUint(b, uint64(s.id))
	for _, flag := range [...]bool{s.hasMessages, s.hasRecords, s.hasDeparting, s.closed} {
		b = fields.AppendBool(b, flag)
	}
	b = fields.AppendBytes(b, s.receipts)
	if s.final.Address == nil {
		return fields.AppendBytes(b, nil)
	}
	b = fields.AppendInt(fields.AppendBytes(b, s.final.Address.Append(nil, nil)), s.final.AtMs)
	b = fields.AppendUint(b, uint64(len(s.final.Held)))
	for _, seq := range s.final.Held {
		b = fields.AppendUint(b, uint64(seq))
	}
	return b
}

func readQueueSummary(p *fields.Reader) queueSummary {
	var stamps queue.Stamps
	id := p.Uint()
	if id == 0 {
		stamps, id = queue.ReadStamps(p), p.Uint()
	}
	s := queueSummary{id: mq.QueueID(id), stamps: stamps, hasMessages: p.Bool(), hasRecords: p.Bool(), hasDeparting: p.Bool(), closed: p.Bool(), receipts: p.Bytes()}
	if encoded := p.Bytes(); len(encoded) > 0 {
		var err error
		if s.final.Address, _, err = address.Parse(encoded); err != nil {
			p.Fail()
		}
		s.final.AtMs = p.Int()
		for range p.Count() {
			s.final.Held = append(s.final.Held, mq.Seq(p.Uint()))
		}
	}
	return s
}

// serveSummary responds with the summary's bytes from an offset on. An empty response marks the end. The
// first request prepares the capture, which the Reader postpones until it has released the holds.
func (s *Server) serveSummary(req peer.Request, held *heldCapture, offset uint64) {
	held.lock()
	defer held.unlock()
	c := held.capture
	if c == nil {
		req.Fail(errCaptureGone)
		return
	}
	if !held.prepared {
		if err := c.prepare(); err != nil {
			req.Fail(err)
			return
		}
		held.prepared = true
	}
	rest := c.summary[min(offset, uint64(len(c.summary))):]
	req.OK(rest[:min(len(rest), s.pageBytes)])
}

// fetchSummary prepares a capture, and returns its summary.
func (r *Reader) fetchSummary(ctx context.Context, c captureRef) (summary []byte, _ error) {
	for lastProgress := time.Now(); ; {
		request := fields.AppendUint(fields.AppendUint([]byte{opSummary}, c.number), uint64(len(summary)))
		b, err := r.peers.Call(ctx, c.node, peer.CallBackup, request)
		if err == nil && len(b) == 0 {
			return summary, nil
		}
		if err == nil {
			summary, lastProgress = append(summary, b...), time.Now()
		}
		if err = r.backOff(ctx, classifyError(err), lastProgress); err != nil {
			return nil, r.peers.ClientError(ctx, c.group, err)
		}
	}
}
