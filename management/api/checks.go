package api

import (
	"strings"

	"warren/mq"
)

// Protocol maps a protocol name that a health check accepts to the name used in Listener.Protocol.
func Protocol(name string) string {
	switch name = strings.ToLower(name); name {
	case "amqp091", "amqp0.9.1", "amqp0-9-1", "amqp0_9_1", "amqp10", "amqp1.0", "amqp1-0", "amqp1_0":
		return "amqp"
	case "amqps":
		return "amqp/ssl"
	case "mqtt3.1", "mqtt3-1", "mqtt31", "mqtt310", "mqtt3.1.1", "mqtt3-1-1", "mqtt311", "mqtt5", "mqtt5.0", "mqtt5-0", "mqtt50":
		return "mqtt"
	case "mqtts", "mqtt+tls", "mqtt+ssl":
		return "mqtt/ssl"
	case "web-mqtt", "web_mqtt":
		return "http/web-mqtt"
	case "stomp1.0", "stomp1.1", "stomp1.2", "stomp10", "stomp11", "stomp12":
		return "stomp"
	case "stomps", "stomp+tls", "stomp+ssl":
		return "stomp/ssl"
	case "web-stomp", "web_stomp":
		return "http/web-stomp"
	case "management", "management_ui", "ui", "http_api":
		return "http"
	case "prometheus":
		return "http/prometheus"
	case "cli", "distribution":
		return "clustering"
	}
	return name
}

// HoursOf returns the hours in a time unit of the certificate expiry check, as defined by RabbitMQ.
func HoursOf(unit string) (hours int64, ok bool) {
	hours, ok = map[string]int64{"day": 24, "week": 7 * 24, "month": 365 * 24 / 12, "year": 365 * 24}[strings.TrimSuffix(strings.ToLower(unit), "s")]
	return hours, ok
}

// Alarms returns a member's Alarm with its resources.
func (m *Member) Alarms() mq.Alarm {
	return mq.Alarm{Memory: m.MemoryAlarm, Disk: m.DiskAlarm, Text: m.Alarm}
}

// AlarmResource returns RabbitMQ's name for the resource of a member's Alarm: disk or memory.
func (m *Member) AlarmResource() string {
	if m.Alarms().Disk {
		return "disk"
	}
	return "memory"
}
