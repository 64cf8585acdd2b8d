package api

// ConsumerGroup is the set of a stream's consumers that use single active consumer mode under the same name.
type ConsumerGroup struct {
	Stream, Name string
	Partition    int // -1 if the stream is not a partition of a super stream
	Consumers    []GroupConsumer
}

// GroupConsumer is a member of a ConsumerGroup.
type GroupConsumer struct {
	Connection   string
	Subscription uint8
	Active       bool
}
