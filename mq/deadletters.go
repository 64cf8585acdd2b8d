package mq

// DeadLetters counts messages that were sent to a dead-letter exchange, by the queue's dead-letter strategy
// and by cause. The cause is the Removal reason that would have applied if the queue had no such exchange.
type DeadLetters struct{ AtMostOnce, AtLeastOnce Removals }

// Count counts one message.
func (d *DeadLetters) Count(reason Removal, atLeastOnce bool) {
	if atLeastOnce {
		d.AtLeastOnce[reason]++
	} else {
		d.AtMostOnce[reason]++
	}
}

// Add adds the counts of o to d.
func (d *DeadLetters) Add(o *DeadLetters) {
	d.AtMostOnce.Add(&o.AtMostOnce)
	d.AtLeastOnce.Add(&o.AtLeastOnce)
}
