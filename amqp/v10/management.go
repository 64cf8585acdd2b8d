package v10

import (
	"context"
	"slices"
	"sync/atomic"

	"warren/amqp/v10/manage"
	"warren/amqp/v10/wire"
	"warren/mq"
)

// The bounds of a connection's management links.
const (
	pairsMax        = 16
	requestCredit   = 16 // per pair
	requestBytesMax = 128 << 10
)

// managementState holds the link pairs of a connection. The handler owns the map.
type managementState struct {
	pairs   map[pairKey]*linkPair
	running atomic.Int32 // the requests that are being served, also for pairs that are detached
}

type pairKey struct {
	session *session
	name    string
}

// linkPair is two links of one name, for management requests and their responses. A goroutine serves the requests in
// order, so that a slow one delays no other link. A request waits until the client has granted credit for its
// response, and holds its own credit until then.
//
// The write queue's lock guards the fields.
type linkPair struct {
	conn                *connection
	requests, responses *link         // nil while detached
	pending             [][]byte      // requests that wait; counted in the connection's output memory
	serving             bool          // the goroutine runs
	served              chan struct{} // closed when the latest goroutine has queued its response, or has failed
	unsent              []byte        // a response whose credit was taken back while its request was served

	deliveryCount, credit uint32 // of responses
	drain                 bool
}

// pairedLink is the handler of either link of a pair.
type pairedLink struct {
	*linkPair
	link *link
}

func attachManagement(l *link, a *wire.Attach) (linkHandler, error) {
	c, key := l.conn, pairKey{l.session, l.name}
	if !a.Properties.Lookup("paired").IsTrue() {
		return nil, wire.Errorf(wire.InvalidField, "a link to %s needs the property paired = true, and a second link of the same name in the other direction", manage.Address)
	}
	pair := c.management.pairs[key]
	if pair == nil {
		if len(c.management.pairs) >= pairsMax || c.management.running.Load() >= pairsMax {
			return nil, wire.Errorf(wire.ResourceLimitExceeded, "a connection may have at most %d pairs of management links, including detached ones whose request still runs", pairsMax)
		}
		pair = &linkPair{conn: c}
	}
	half := &pair.requests
	answer := wire.Attach{SenderSettleMode: a.SenderSettleMode, Source: a.Source, Target: a.Target, Properties: a.Properties}
	if a.Role == wire.Receiver {
		half, answer.SenderSettleMode = &pair.responses, wire.SenderSettled
	}
	if *half != nil { // only the handler writes it
		return nil, wire.Errorf(wire.IllegalState, "the management link '%s' is already attached in this direction", l.name)
	}
	if c.management.pairs == nil {
		c.management.pairs = map[pairKey]*linkPair{}
	}
	c.management.pairs[key] = pair
	l.accept(&answer)
	c.out.Lock()
	defer c.out.Unlock()
	*half = l
	pair.advanceLocked()
	return pairedLink{pair, l}, nil
}

func (h pairedLink) describe(*linkInfo) {}

func (h pairedLink) release() {
	c := h.conn
	c.out.Lock()
	defer c.out.Unlock()
	if h.link == h.requests {
		h.requests = nil
	} else {
		h.responses, h.unsent, h.deliveryCount, h.credit, h.drain = nil, nil, 0, 0, false
	}
	if h.requests == nil && h.responses == nil {
		delete(c.management.pairs, pairKey{h.link.session, h.link.name})
		for len(h.pending) > 0 {
			h.takeRequestLocked()
		}
	}
}

func (h pairedLink) receive(m *incomingMessage) error {
	if len(m.payload) > requestBytesMax {
		return wire.Errorf(wire.MessageSizeExceeded, "a management request has %d bytes, the limit is %d", len(m.payload), requestBytesMax)
	}
	c := h.conn
	c.out.Lock()
	defer c.out.Unlock()
	if !m.settled {
		h.link.session.queueDispositionLocked(wire.Receiver, m.id, m.id, &wire.State{Kind: wire.Accepted})
	}
	h.pending = append(h.pending, slices.Clone(m.payload))
	c.OutputMemory().Add(int64(len(m.payload)))
	h.advanceLocked()
	return nil
}

func (h pairedLink) handleFlow(f *wire.Flow) error {
	h.conn.out.Lock()
	defer h.conn.out.Unlock()
	if h.link != h.responses {
		return nil
	}
	if f.LinkCredit.Set {
		onTheirWay := h.deliveryCount - f.DeliveryCount.Value
		h.credit, h.drain = f.LinkCredit.Value-min(onTheirWay, f.LinkCredit.Value), f.Drain
	}
	h.advanceLocked()
	if f.Echo {
		h.queueFlowLocked(f.Drain)
	}
	return nil
}

func (p *linkPair) queueFlowLocked(drain bool) {
	p.responses.queueFlowLocked(wire.Flow{DeliveryCount: wire.Some(p.deliveryCount), LinkCredit: wire.Some(p.credit), Available: wire.Some(0), Drain: drain})
}

// advanceLocked does whatever the pair's state allows: it sends a response, starts the next request, completes a
// drain, and renews the credit for requests.
func (p *linkPair) advanceLocked() {
	if p.unsent != nil && p.credit > 0 {
		p.responses.queueMessageLocked(p.unsent)
		p.unsent, p.deliveryCount, p.credit = nil, p.deliveryCount+1, p.credit-1
	}
	if !p.serving && p.credit > 0 && len(p.pending) > 0 {
		p.serving, p.served = true, make(chan struct{})
		p.conn.management.running.Add(1)
		go p.serve(p.takeRequestLocked(), p.responses, p.served)
	}
	if p.drain && !p.serving {
		p.deliveryCount, p.credit, p.drain = p.deliveryCount+p.credit, 0, false
		p.queueFlowLocked(true)
	}
	if waiting := uint32(len(p.pending)); p.requests != nil && p.requests.credit()+waiting <= requestCredit/2 {
		p.requests.grantLocked(requestCredit - waiting)
	}
}

func (p *linkPair) takeRequestLocked() []byte {
	request := p.pending[0]
	p.pending = slices.Delete(p.pending, 0, 1)
	p.conn.OutputMemory().Release(int64(len(request)))
	return request
}

// serve executes one request, and responds if the given link is still attached.
func (p *linkPair) serve(request []byte, responses *link, served chan<- struct{}) {
	c := p.conn
	defer close(served)
	defer c.Recover("management")
	defer c.management.running.Add(-1)
	response, err := c.serveManagement(request)
	if err != nil {
		c.post(func() { responses.session.fail(err, "management") }) // no later request is served
		return
	}
	c.out.Lock()
	defer c.out.Unlock()
	p.serving = false
	if p.responses == responses {
		p.unsent = response
	}
	p.advanceLocked()
}

// afterResponses runs f as the handler, once the requests that are being served have their responses. One of them may
// be the cause of what f reports, and a client expects a response before its effects. The handler must call it.
func (c *connection) afterResponses(f func()) {
	var running []chan struct{}
	c.out.Lock()
	for _, p := range c.management.pairs {
		if p.serving {
			running = append(running, p.served)
		}
	}
	c.out.Unlock()
	if len(running) == 0 {
		f()
		return
	}
	go func() {
		for _, served := range running {
			<-served
		}
		c.post(f)
	}()
}

// serveManagement returns the response to a request. An error ends the session or the connection.
func (c *connection) serveManagement(payload []byte) ([]byte, error) {
	request, err := manage.Parse(payload)
	if err != nil {
		return nil, sessionError(err)
	}
	ctx, cancel := c.WithRequestTimeout(c.Context())
	defer cancel()
	node := manage.Node{Session: c.broker, Renew: c.renewToken, ClientError: c.ClientError, RecordFailure: c.RecordFailure}
	response, err := node.Serve(ctx, request)
	return response, escalateRefusal(err)
}

// renewToken replaces the connection's permissions, and detaches the links that the new ones do not allow.
func (c *connection) renewToken(token string) error {
	if e := c.Renew(token); e != nil {
		c.Log.Warn("token refused", c.Audit(e, mq.ActionLogin))
		return connectionError(wire.Errorf(wire.UnauthorizedAccess, "%s", e.Text))
	}
	c.Log.Info("token renewed")
	c.post(c.recheckLinks)
	return nil
}

// rechecker is a linkHandler that needs a permission for as long as it is attached.
type rechecker interface {
	recheck(ctx context.Context) error
}

func (c *connection) recheckLinks() {
	for _, s := range c.sessions {
		for _, l := range s.links {
			if r, ok := l.handler.(rechecker); ok && !l.detached {
				if err := c.callBroker(r.recheck); err != nil {
					l.revoke(err)
				}
			}
		}
	}
}

// revoke fails a link that has lost its permission. Its detach may wait for a response, but its deliveries end at once.
func (l *link) revoke(err error) {
	if k, ok := l.handler.(*consumerLink); ok {
		k.stopTransfers()
	}
	l.fail(err)
}
