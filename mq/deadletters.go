package mq

// DeadLetters counts messages that were sent to a dead-letter exchange, by the strategy of their
// queue, and by the reason that they would have been removed for without that exchange.
type DeadLetters struct{ AtMostOnce, AtLeastOnce Removals }

// Count counts one message.
func (d *DeadLetters) Count(reason Removal, atLeastOnce bool) {
	if atLeastOnce {
		d.AtLeastOnce[reason]++
	} else {
		d.AtMostOnce[reason]++
	}
}

// Add adds other counts.
func (d *DeadLetters) Add(o *DeadLetters) {
	d.AtMostOnce.Add(&o.AtMostOnce)
	d.AtLeastOnce.Add(&o.AtLeastOnce)
}
