// Package rabbitmq tests links between Warren and a real RabbitMQ 4.3. Run it with make rabbitmq NAME=interop.
//
// The tests are skipped unless RABBITMQ_URL (amqp://USER:PASSWORD@HOST:PORT) and RABBITMQ_HTTP
// (http://HOST:PORT) are set. RabbitMQ needs its management, shovel, federation and recent-history plugins, and must
// be able to reach this machine's loopback address. The user must be an administrator.
// Each test creates a vhost, and deletes it when it ends. SHOVEL_MESSAGES=200000 adds a benchmark.
package rabbitmq
