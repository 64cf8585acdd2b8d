package session

import (
	"bytes"
	"regexp"

	"warren/mq"
	"warren/mq/format"
)

var (
	// replyQueuePattern matches the names that the broker and Spring AMQP generate for a client's own queue.
	replyQueuePattern = regexp.MustCompile(`^(amq\.gen|amq\.rabbitmq\.reply-to\.|spring\.gen-)`)
	uuidPattern       = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
)

// isLateReply reports whether an unroutable message was meant for a requester that has left. Its address is then a
// generated name, which nobody can have misspelt.
func isLateReply(p *mq.Publish) bool {
	exchange, key := exchangeOf(p), p.Content.RoutingKey()
	if len(exchange) > 0 {
		return bytes.HasSuffix(exchange, []byte(".pidbox")) && uuidPattern.Match(key) // Celery's remote control
	}
	return replyQueuePattern.Match(key) || uuidPattern.Match(key) && len(format.CorrelationID(p.Content)) > 0
}
