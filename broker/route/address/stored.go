package address

import (
	"warren/fsm/meta"
	"warren/mq"
)

// Stored returns the form that the address of a dead letter has in a backup. It returns nil for other addresses.
func (a *Address) Stored() *mq.StoredDeadLetter {
	if !a.IsDeadLetter() {
		return nil
	}
	return &mq.StoredDeadLetter{Reason: string(a.Why), Exchange: a.Exchange, Key: a.Key, Rekey: a.Rekey, AtLeastOnce: a.AtLeastOnce}
}

// IsDeadLetter reports whether the message is a dead letter, which never returns to its queue.
func (a *Address) IsDeadLetter() bool {
	return a.Why == Rejected || a.Why == TimedOut || a.Why == MaxLength || a.Why == DeliveryLimit
}

// Restored returns the address of a dead letter that is restored into q.
func Restored(q *meta.Queue, d *mq.StoredDeadLetter) *Address {
	return &Address{Why: Reason(d.Reason), VHost: q.VHost, Queue: q.Name, Exchange: d.Exchange, Key: d.Key, Rekey: d.Rekey, AtLeastOnce: d.AtLeastOnce}
}
