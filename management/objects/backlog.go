package objects

import "warren/management/api"

// backlogFamily has the age and the trend of each queue that holds messages. RabbitMQ has no such metrics.
const backlogFamily = "queue_backlog_metrics"

var backlogMetrics = []metric[api.Backlog]{
	{"queue_oldest_message_age_seconds", gauge, "Time since the oldest ready or unacknowledged message entered the queue", func(b *api.Backlog) float64 { return float64(b.AgeMs) / 1000 }},
	{"queue_oldest_message_age_lower_bound", gauge, "1 if the oldest message may be older than reported", func(b *api.Backlog) float64 {
		if b.LowerBound {
			return 1
		}
		return 0
	}},
	{"queue_backlog_growth_per_second", gauge, "Sustained change in the number of messages; negative while the queue drains", func(b *api.Backlog) float64 {
		if b.Trend == "" {
			return absentValue
		}
		return b.Rate
	}},
}
