package mqtt

import (
	"errors"

	"warren/mq"
)

// ErrRetainedFull means that a message was not retained, because its vhost would exceed the limit.
var ErrRetainedFull = errors.New("the retained messages of the vhost exceed mqtt.retained_max_bytes, or the node's memory for their topics is full: delete some, or raise the limit")

// Retained is a request to replace the retained message of a topic.
type Retained struct {
	Topic     string
	Content   mq.Content // an empty body clears the topic
	ExpiresMs int64      // Unix milliseconds; 0 for never
	// Waits is as in mq.Publish.
	Waits func(reason string)
	// Done gets nil after the commit, ErrRetainedFull, or another error if the outcome is unknown. It must not block.
	Done func(error)
}
