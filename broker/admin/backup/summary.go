package backup

import (
	"bytes"
	"context"
	"slices"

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

// summarize encodes the summary, and returns the in-memory groups that have destinations of the handovers.
func (c *Capture) summarize() (transient []mq.GroupID) {
	for i := range c.summaries {
		s := &c.summaries[i]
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
	}

	whole := summary{sourceID: c.sourceID, queues: c.summaries}
	c.summary, c.summaries, c.view = fields.Encode(nil, whole.layout), nil, nil
	return transient
}

func isTransient(g mq.GroupID) bool {
	_, local := g.Local()
	return local
}

// summary is what a Reader knows about a capture before it reads any message.
type summary struct {
	sourceID uint64
	queues   []queueSummary
}

func (s *summary) layout(c *fields.Codec) {
	c.Uint(&s.sourceID)
	c.ToEnd(&s.queues, (*queueSummary).layout)
}

func (s *queueSummary) layout(c *fields.Codec) {
	// A 0 in the place of the ID announces stamps.
	first := s.id
	if len(s.stamps) > 0 {
		first = 0
	}
	c.Uint(&first)
	if first == 0 {
		s.stamps.Layout(c)
		c.Uint(&s.id)
	} else if c.IsDecoding() {
		s.id = first
	}

	c.Bool(&s.hasMessages, &s.hasRecords, &s.hasDeparting, &s.closed)
	c.Bytes(&s.receipts)
	c.Field(&s.final.Address, appendFinalAddress, readFinalAddress)
	if s.final.Address != nil {
		c.Int(&s.final.AtMs)
		c.Uints(&s.final.Held)
	}
}

func appendFinalAddress(dst []byte, a *address.Address) []byte {
	if a == nil {
		return fields.AppendBytes(dst, nil)
	}
	return fields.AppendBytes(dst, a.Append(nil, nil))
}

func readFinalAddress(p *fields.Reader) *address.Address {
	encoded := p.Bytes()
	if len(encoded) == 0 {
		return nil
	}

	a, _, err := address.Parse(encoded)
	if err != nil {
		p.Fail()
	}
	return a
}

// serveSummary responds with the summary's bytes from an offset on. The first request prepares the capture, which the
// Reader postpones until it has released the holds.
func (s *Server) serveSummary(req peer.Request, q summaryQuery) {
	s.withCapture(req, q.capture, func(held *heldCapture) error {
		c := held.capture
		if !held.prepared {
			if err := c.prepare(); err != nil {
				return err
			}
			held.prepared = true
		}

		rest := c.summary[min(q.offset, uint64(len(c.summary))):]
		req.OK(summaryCall, rest[:min(len(rest), s.pageBytes)])
		return nil
	})
}

// fetchSummary prepares a capture, and returns its summary.
func (r *Reader) fetchSummary(ctx context.Context, c captureRef) (*summary, error) {
	var encoded []byte
	for {
		piece, err := r.ask(ctx, summaryCall, c, summaryQuery{capture: c.Number, offset: uint64(len(encoded))})
		if err != nil {
			return nil, r.peers.ClientError(ctx, c.group, err)
		}
		if len(piece) == 0 {
			break
		}
		encoded = append(encoded, piece...)
	}

	s := &summary{}
	if fields.Decode(encoded, s.layout) != nil {
		return nil, peer.ErrFrame
	}
	return s, nil
}
