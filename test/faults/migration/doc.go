// Package migration tests warren migrate with real processes: queues move to a three-node cluster and
// back, under load, while connections are cut and nodes are killed.
//
// The source is a Warren node, unless RABBITMQ_URL (amqp://guest:guest@host:5672) and RABBITMQ_HTTP
// (http://host:15672) are set. Each may list several nodes, separated by commas. That RabbitMQ must
// have no other use, because a migration covers all of its vhosts. QUEUES and MESSAGES set the size.
// The tests that only RabbitMQ can run need the build tag external.
package migration
