module warren/test/install/up

go 1.27.0

require (
	github.com/rabbitmq/amqp091-go v1.17.0
	go.yaml.in/yaml/v3 v3.0.6
	warren v0.0.0
)

replace warren => ../../..
