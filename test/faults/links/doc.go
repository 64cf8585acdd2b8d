// Package links tests links between two clusters of real nodes. It measures the delivery gap when the node
// that runs a shovel fails, and checks that each message arrives exactly once.
//
// The tests of AMQP 1.0 shovels also use ActiveMQ Artemis if ARTEMIS_HOME names its directory, and RabbitMQ 4 if
// RABBITMQ_URL is set (amqp://USER:PASSWORD@HOST:PORT). ./test.sh links installs Artemis.
package links
