package mq

// MessageStats holds the message counters of a channel or a queue, under RabbitMQ's names.
type MessageStats struct {
	Publish, Confirm                 uint64
	ReturnUnroutable, DropUnroutable uint64
	Deliver, DeliverNoAck            uint64 // basic.deliver, with and without acknowledgement
	Get, GetNoAck, GetEmpty          uint64 // basic.get
	Redeliver                        uint64 // redeliveries among the deliveries and gets
	Ack                              uint64
}

// Add adds the counts of o to n.
func (n *MessageStats) Add(o *MessageStats) {
	n.Publish, n.Confirm = n.Publish+o.Publish, n.Confirm+o.Confirm
	n.ReturnUnroutable, n.DropUnroutable = n.ReturnUnroutable+o.ReturnUnroutable, n.DropUnroutable+o.DropUnroutable
	n.Deliver, n.DeliverNoAck = n.Deliver+o.Deliver, n.DeliverNoAck+o.DeliverNoAck
	n.Get, n.GetNoAck, n.GetEmpty = n.Get+o.Get, n.GetNoAck+o.GetNoAck, n.GetEmpty+o.GetEmpty
	n.Redeliver, n.Ack = n.Redeliver+o.Redeliver, n.Ack+o.Ack
}
