// Package mqttdelivery tests MQTT subscriptions and deliveries packet by packet, on simulated clusters.
package mqttdelivery
