// Package protocols tests whole nodes through their clients: AMQP, MQTT, TLS, WebSocket, logins and permissions.
package protocols
