module example.com/shop

go 1.27.0

require (
	github.com/rabbitmq/amqp091-go v1.17.0
	warren/warrentest v0.0.0
)

replace warren/warrentest => ../../../warrentest
