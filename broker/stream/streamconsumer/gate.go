package streamconsumer

// Gate is a sink that shares a limit with other sinks, and so decides when its consumer delivers.
type Gate interface {
	// AdmitDelivery reports whether the next message may be delivered now. If not, the consumer waits until it is
	// stopped or resume is called. resume does not block, and the sink may hold its lock during that call.
	AdmitDelivery(resume func()) bool
}

type gateState struct {
	Gate   // may be nil
	resume func()
	// refusals counts those that no resume has followed. It is -1 if a resume has overtaken its refusal.
	// Consumer.mu guards it.
	refusals int
}

// UseGate makes each delivery wait for g. It must precede Start.
func (c *Consumer) UseGate(g Gate) {
	c.gate = gateState{Gate: g, resume: func() { c.addRefusals(-1) }}
}

func (c *Consumer) addRefusals(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gate.refusals += n
	c.changed.Signal()
}

// awaitGate waits until the gate admits a due message. It returns false if the pass has ended.
func (c *Consumer) awaitGate(offset uint64) bool {
	for c.gate.Gate != nil && !c.gate.AdmitDelivery(c.gate.resume) {
		c.addRefusals(1)
		_, ok := c.awaitCredit(offset)
		if !ok {
			return false
		}
	}
	return true
}
