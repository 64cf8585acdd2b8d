package pump

// An AMQP 1.0 source may lock each delivery for a limited time, as Azure Service Bus does. When a lock expires, it
// counts a failure and sends the message again if the link has credit. A pump that cannot forward must therefore grant
// none, or the source ends up dead-lettering the messages.

// credit is the state of the flow control of an AMQP 1.0 source.
type credit struct {
	limit     int // of unsettled deliveries; 0 while the credit is withdrawn
	idleTicks int // since the destination last accepted a message, or none was pending
}

const (
	// probeCredit applies until the destination has accepted a message, so that a link which fails at each attempt
	// leaves all other messages untouched.
	probeCredit = 1
	// stalledTicks spans at least one whole tickInterval.
	stalledTicks = 2
)

// updateCredit adapts the credit of an AMQP 1.0 source to the destination's progress.
func (p *pump) updateCredit() {
	r := p.ends.receiver
	if r == nil || !p.source.consuming || p.source.requestInFlight {
		return
	}
	if p.pendingCount() == 0 {
		p.credit.idleTicks = 0
	}
	limit := p.wantedCredit()
	switch limit {
	case p.credit.limit:
	case 0:
		_ = r.Cancel(p.callCtx) // the main loop notices a failed link
	default:
		r.Start(limit)
	}
	p.credit.limit = limit
}

// wantedCredit returns the limit of unsettled deliveries. Credit that was withdrawn returns only when nothing is
// pending, because the source would first repeat the pending messages whose locks have expired.
func (p *pump) wantedCredit() int {
	switch {
	case p.pendingCount() > 0 && (p.credit.limit == 0 || p.isDestinationStalled()):
		return 0
	case !p.destination.hasAccepted:
		return probeCredit
	}
	return p.consumerPrefetch()
}

func (p *pump) isDestinationStalled() bool {
	return p.credit.idleTicks >= stalledTicks || p.blockedReason() != ""
}

// waitsWithoutLimit reports whether stallMax does not apply. A new run would take a message again, which may cost it
// another lock. RabbitMQ and Warren have consumer timeouts instead of locks, so they do get their messages back.
func (p *pump) waitsWithoutLimit() bool {
	if p.ends.receiver == nil || p.blockedReason() == "" {
		return false
	}
	server := p.ends.sourceConnection().Server()
	product, _ := server.String("product")
	_, isWarren := server.String("warren_version")
	return product != "RabbitMQ" && !isWarren
}
