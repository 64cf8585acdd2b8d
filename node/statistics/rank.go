package statistics

import (
	"cmp"
	"slices"
	"strings"

	"warren/broker/shard"
	"warren/management/api"
	"warren/mq"
)

// columnMetrics returns the queue metrics that are summed for a sortable column of the queue list.
func columnMetrics(column string) []string {
	column = strings.TrimSuffix(strings.TrimPrefix(column, "message_stats."), "_details.rate")
	switch {
	case column == "messages":
		return queueNames[:2]
	case column == "deliver_get":
		return []string{"deliver", "deliver_no_ack", "get", "get_no_ack"}
	case queueGauges[column] != nil, slices.Contains(queueNames, column):
		return []string{column}
	}
	return nil
}

// stateColumns maps sortable columns to the values of an api.QueueState, in thousandths.
var stateColumns = map[string]func(*shard.QueueStats) int64{
	"memory":                 func(q *shard.QueueStats) int64 { return int64(q.Memory) * 1000 },
	"consumer_utilisation":   func(q *shard.QueueStats) int64 { return int64(q.Utilisation * 1000) },
	"consumer_capacity":      func(q *shard.QueueStats) int64 { return int64(q.Utilisation * 1000) },
	"head_message_timestamp": func(q *shard.QueueStats) int64 { return q.Head.Timestamp * 1000 },
}

// stateColumn returns the function that reads one of stateColumns or backlogColumns, or nil for other columns.
func (s *Sampler) stateColumn(column string) func(*shard.QueueStats) int64 {
	value := backlogColumns[column]
	if value == nil {
		return stateColumns[column]
	}
	return func(q *shard.QueueStats) int64 {
		if b := s.Backlog(q); b != nil {
			return value(b)
		}
		return 0
	}
}

// Ranked is a queue's value in a column, in thousandths.
type Ranked struct {
	ID    mq.QueueID
	Value int64
}

// Rank returns a column's nonzero values for the queues that this node leads and the streams that it reads,
// sorted by ID. ok is false if the column is not one that queue leaders report.
func (s *Sampler) Rank(column string) (all []Ranked, ok bool) {
	eachQueue := s.src.Broker.EachBusyQueue
	if column == "messages" || backlogColumns[column] != nil {
		eachQueue = s.src.Broker.EachNonEmptyQueue
	}
	if value := s.stateColumn(column); value != nil {
		eachQueue(queueBatchSize, func(q *shard.QueueStats) {
			if v := value(q); v != 0 {
				all = append(all, Ranked{q.ID, v})
			}
		})
		return sortByID(all), true
	}
	var indexes, readIndexes []int
	names := columnMetrics(column)
	if names == nil {
		return nil, false
	}
	for _, name := range names {
		indexes = append(indexes, slices.Index(queueNames, name)) // -1 for a gauge
		if i := slices.Index(streamReadNames, name); i >= 0 {
			readIndexes = append(readIndexes, i)
		}
	}
	if strings.HasSuffix(column, ".rate") {
		s.mu.Lock()
		s.objects.each(byte(api.ObjectQueue), func(k key, x *series) {
			if r := latestRates(x, s.tick).sum(indexes...); r != 0 {
				all = append(all, Ranked{mq.QueueID(k.ID), int64(r * 1000)})
			}
		})
		s.objects.each(byte(objectStreamReads), func(k key, x *series) {
			if r := latestRates(x, s.tick).sum(readIndexes...); r != 0 {
				all = append(all, Ranked{mq.QueueID(k.ID), int64(r * 1000)})
			}
		})
		s.mu.Unlock()
	} else {
		for id, n := range s.src.Broker.Streams.AllReads() {
			row, sum := streamReadsRow(&n), int64(0)
			for _, i := range readIndexes {
				sum += row[i]
			}
			if sum != 0 {
				all = append(all, Ranked{id, sum * 1000})
			}
		}
		eachQueue(queueBatchSize, func(q *shard.QueueStats) {
			row, sum := queueRow(q), int64(0)
			for _, i := range indexes {
				if i < 0 {
					sum += int64(queueGauges[names[0]](q))
				} else {
					sum += row[i]
				}
			}
			if sum != 0 {
				all = append(all, Ranked{q.ID, sum * 1000})
			}
		})
	}
	return sortByID(all), true
}

func sortByID(all []Ranked) []Ranked {
	slices.SortFunc(all, func(a, b Ranked) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
