package mq

// RabbitMQVersion is the RabbitMQ release that Warren is compatible with and reports to clients. Some clients
// and tools reject a server that reports a version below 3.10.
const RabbitMQVersion = "4.3.5"
