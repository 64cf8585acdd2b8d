// Package load has clients at every node of a cluster publish and consume, writes
// down what they saw, and holds that against what Warren promises whatever is done
// to the nodes. It knows AMQP's client side. What is done to nodes it learns from
// Rules, and nothing of it by itself.
package load
