module warren/test/install/up

go 1.26.0

require (
	github.com/rabbitmq/amqp091-go v1.16.0
	go.yaml.in/yaml/v3 v3.0.5
	warren v0.0.0
)

replace warren => ../../..
