module github.com/holdfast-mq/holdfast/testenv/bench/amqpbench

go 1.26.0

require github.com/rabbitmq/amqp091-go v1.17.0
