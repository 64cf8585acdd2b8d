package objects

import "warren/management/api"

// deliveryControlFamily has the settings that hold back each queue's deliveries. RabbitMQ has no such metrics.
const deliveryControlFamily = "queue_delivery_control_metrics"

var deliveryControlMetrics = []metric[api.LedQueue]{
	{"queue_paused", gauge, "1 if the queue is paused; absent otherwise", func(q *api.LedQueue) float64 {
		if !q.Paused {
			return absentValue
		}
		return 1
	}},
	{"queue_max_delivery_rate", gauge, "Limit of deliveries per second; absent without a limit", func(q *api.LedQueue) float64 {
		if q.DeliveryRate == 0 {
			return absentValue
		}
		return float64(q.DeliveryRate)
	}},
}
