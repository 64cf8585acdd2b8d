package queuearg

import "warren/mq"

// deliveryLimitDefault is the default delivery limit of quorum queues (RabbitMQ 4).
const deliveryLimitDefault = 20

// DeliveryLimitOf returns how many failed attempts a queue's effective arguments allow; negative means unlimited.
func DeliveryLimitOf(args mq.Table) int64 {
	if n, ok := args.Int("x-delivery-limit"); ok {
		return n
	}
	if kind, _ := args.String("x-queue-type"); kind == "quorum" {
		return deliveryLimitDefault
	}
	return -1
}
