package driver

import (
	"fmt"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/queue/history"
	"warren/test/sim/remote"
)

// optionalHeader returns the header "name:value" if present is true. Otherwise it returns an empty header, which
// remote.AppendSTOMP omits.
func optionalHeader(present bool, name string, value any) string {
	if !present {
		return ""
	}
	return fmt.Sprint(name, ":", value)
}

// destinationHeader returns the destination header for an exchange and a routing key. A SEND to this destination
// does not declare a queue.
func destinationHeader(exchange, key string) string {
	key = strings.ReplaceAll(key, "/", "%2F")
	if exchange == "" {
		return "destination:/amq/queue/" + key
	}
	return "destination:/exchange/" + exchange + "/" + key
}

func sendHeaders(m *history.Message) []string {
	headers := []string{
		destinationHeader(m.Exchange, m.Key), fmt.Sprint("amqp-message-id:", m.ID), fmt.Sprint("content-length:", m.Bytes),
		fmt.Sprint("persistent:", !m.Transient), optionalHeader(m.Priority > 0, "priority", m.Priority), optionalHeader(m.TTLMs > 0, "expiration", m.TTLMs),
	}
	for _, f := range toTable(m.Headers()) {
		headers = append(headers, fmt.Sprint(f.Key, ":", f.Value))
	}
	return headers
}

// propertiesOf returns the properties of a MESSAGE frame that identifyMessage compares.
func propertiesOf(f remote.STOMPFrame) basic.Properties {
	priority, _ := strconv.Atoi(f.Headers["priority"])
	return basic.Properties{MessageID: f.Headers["amqp-message-id"], Priority: uint8(priority), Headers: mq.Table{{Key: "colour", Value: f.Headers["colour"]}}}
}
