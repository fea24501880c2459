// Command amqpbench loads a RabbitMQ quorum queue for the comparison in testenv/bench. It takes the arguments that the
// comparison gives cmd/jsbench for the modes pub-sync, pub-async and workq, and prints the same JSON.
//
// Messages are persistent and confirmed. The consumer has its own connection, a prefetch of 500, and acks each
// message. Both connect to the first node of --url, which leads the queue that they declare. A run fails unless
// every confirmed message is in the queue or was delivered.
//
// It is a module of its own, so that the AMQP client is no dependency of Holdfast.
package main
