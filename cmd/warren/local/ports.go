package local

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"

	"warren/node/listener"
)

// Each node of a temporary cluster has a block of ports. A cluster owns a block for as long as it keeps a UDP
// socket on the block's first port, which no node uses. So clusters that start at once get different blocks,
// a node that is down keeps its block, and the blocks of a killed process become free.
//
// The blocks lie below the ephemeral ranges of Linux, macOS and Windows, so the system gives their ports
// neither to outgoing connections nor to listeners on port 0. They also avoid a node's default ports.
const (
	blocksFirstPort = 17000
	blockPorts      = 12
	blockCount      = 660
)

// ports are the ports of one node. Those of protocols that are turned off are not used.
type ports struct{ amqp, http, metrics, cluster, amqps, https, stomp, webSTOMP, stream, mqtt, webMQTT int }

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// fixedPorts returns the ports that the options give to the node with index i.
func (o Options) fixedPorts(i int) ports {
	amqp, amqps := o.BasePort+i, o.BasePort-1-i // the TLS ports count down: 5671, 5670 and so on
	p := ports{
		amqp: amqp, http: amqp + listener.HTTPPortOffset, cluster: amqp + listener.ClusterPortOffset,
		amqps: amqps, https: amqps + listener.HTTPPortOffset,
		stomp: o.STOMPPort + i, webSTOMP: o.STOMPPort + i + webSTOMPOffset, stream: o.StreamPort + i, mqtt: o.MQTTPort + i,
	}
	// The Web MQTT ports follow the HTTP ports, so the first is RabbitMQ's 15675 for up to three nodes. If there is
	// no room, they follow the metrics ports.
	p.webMQTT = p.http + max(3, o.Nodes)
	if room := listener.MetricsPortOffset - listener.HTTPPortOffset; 2*o.Nodes > room {
		p.webMQTT += room
	}
	if o.Nodes <= listener.MetricsPortOffset-listener.HTTPPortOffset { // otherwise they would collide with other nodes' HTTP ports
		p.metrics = amqp + listener.MetricsPortOffset
	}
	return p
}

// claimPorts finds a free block, which belongs to the caller until it closes claim. The search starts at a
// random block, so that the clients of a cluster that has ended rarely reach the next one.
func claimPorts() (p ports, claim io.Closer, err error) {
	start := rand.IntN(blockCount)
	for i := range blockCount {
		first := blocksFirstPort + (start+i)%blockCount*blockPorts
		if claim, err = claimBlock(first); err == nil {
			return ports{first + 1, first + 2, first + 3, first + 4, first + 5, first + 6, first + 7, first + 8, first + 9, first + 10, first + 11}, claim, nil
		}
	}
	return p, nil, fmt.Errorf("no free ports between %d and %d: %w", blocksFirstPort, blocksFirstPort+blockCount*blockPorts, err)
}

func claimBlock(first int) (io.Closer, error) {
	claim, err := net.ListenPacket("udp", loopback(first))
	if err != nil {
		return nil, err
	}
	for port := first + 1; port < first+blockPorts; port++ { // other programs do not know of blocks
		if err = probeTCP(loopback(port)); err == nil {
			err = probeUDP(loopback(port))
		}
		if err6 := probeTCP(loopback6(port)); listener.PortTaken(err6) {
			err = err6
		}
		if err != nil {
			claim.Close()
			return nil, err
		}
	}
	return claim, nil
}

func loopback6(port int) string { return net.JoinHostPort("::1", strconv.Itoa(port)) }

// probeTCP and probeUDP return the error of listening on an address.
func probeTCP(addr string) error {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return ln.Close()
}

func probeUDP(addr string) error {
	conn, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}
