package format

import "warren/mq"

// WithDelayOver is the former name of WithElapsedDelay.
//
// Deprecated: Use WithElapsedDelay.
func WithDelayOver(c mq.Content) (_ mq.Content, keys [][]byte, err error) { return WithElapsedDelay(c) }

// StatesPriority is the former name of HasPriorityProperty.
//
// Deprecated: Use HasPriorityProperty.
func StatesPriority(c mq.Content) bool { return HasPriorityProperty(c) }
