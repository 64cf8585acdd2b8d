package api

// ConsumerGroup is the single active consumers of one stream that have the same name.
type ConsumerGroup struct {
	Stream, Name string
	Partition    int // -1 without a super stream
	Consumers    []GroupConsumer
}

// GroupConsumer is a member of a ConsumerGroup.
type GroupConsumer struct {
	Connection   string
	Subscription uint8
	Active       bool
}
