// Package delivery tests publishers and consumers on whole brokers: routing, confirms, credit, order and MQTT sessions.
package delivery
