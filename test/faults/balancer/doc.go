// Package balancer runs deploy/haproxy/haproxy.cfg with a real HAProxy, three nodes and pika clients, while one node
// is ill. It needs Linux and root.
package balancer
