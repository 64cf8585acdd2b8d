package local

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"warren/node"
	"warren/node/listener"
)

// Options configures a local cluster.
type Options struct {
	Nodes      int
	Zones      int    // the nodes are assigned to this many zones in turn; 0 for none
	Replicas   int    // of each queue in a new cluster; 0 for the default
	DataDir    string // contains a directory for each node
	BasePort   int    // the first node's AMQP port
	STOMPPort  int    // the first node's STOMP port; 0 for none
	MQTTPort   int    // the first node's MQTT port; 0 for none
	StreamPort int    // the first node's stream protocol port; 0 for none
	LogLevel   string
	TLS        bool
	// Temp replaces DataDir with a directory that is removed at the end, and the port numbers with free ones.
	Temp bool
	// Small limits the memory and disk space of the nodes, so that many clusters fit on one machine.
	Small bool

	// beside is the cluster whose directory and certificates a standby shares.
	beside *Cluster
}

// smallSettings are the defaults of a Small node. The caller's environment overrides them.
var smallSettings = []string{
	"WARREN_DISK_BALLAST=0", "WARREN_DISK_FREE_LIMIT=50MB", "WARREN_RAFT_LOG_FILE_SIZE=4MiB", "WARREN_TOTAL_MEMORY=512MiB",
}

// diskBallast is the disk space that each node reserves to recover from a full disk. It is small because a local
// cluster typically shares a laptop's disk.
const diskBallast = "32MiB"

// webSTOMPOffset is the distance from a node's STOMP port to its Web STOMP port. RabbitMQ's default Web STOMP
// port, 15674, cannot be used because it is the third node's HTTP port.
const webSTOMPOffset = 100

// Node is the configuration of a node that has not been started.
type Node struct {
	Name     string
	DataDir  string
	AMQP     string // host:port, as are all addresses below
	amqp6    string // the IPv6 equivalent of AMQP, or ""; some clients resolve localhost to it
	http     string
	Metrics  string // "" if the node has none
	cluster  string
	AMQPS    string // AMQPS and HTTPS are "" without TLS
	HTTPS    string
	STOMP    string // STOMP and WebSTOMP are "" without STOMP
	WebSTOMP string
	MQTT     string // MQTT and WebMQTT are "" without MQTT
	mqtt6    string // like amqp6
	WebMQTT  string
	Stream   string   // "" without the stream protocol
	args     []string // the node's command-line arguments
	defaults []string // environment variables
}

func (o Options) validate() error {
	if o.Nodes < 1 || o.Nodes > nodesMax {
		return fmt.Errorf("--nodes %d: must be between 1 and %d", o.Nodes, nodesMax)
	}
	if o.Zones < 0 || o.Zones > o.Nodes {
		return fmt.Errorf("--zones %d: must be between 0 and the number of nodes, %d", o.Zones, o.Nodes)
	}
	if o.Replicas != 0 && o.Replicas != 3 && o.Replicas != 5 {
		return fmt.Errorf("--replicas %d: must be 3 or 5", o.Replicas)
	}
	if o.Temp {
		return nil
	}
	if highest := 65535 - listener.ClusterPortOffset - (o.Nodes - 1); o.BasePort < 1 || o.BasePort > highest {
		return fmt.Errorf("--base-port %d: must be between 1 and %d, because the inter-node ports are %d higher", o.BasePort, highest, listener.ClusterPortOffset)
	}
	if highest := 65535 - webSTOMPOffset - (o.Nodes - 1); o.STOMPPort < 0 || o.STOMPPort > highest {
		return fmt.Errorf("--stomp=%d: must be between 1 and %d, because the Web STOMP ports are %d higher", o.STOMPPort, highest, webSTOMPOffset)
	}
	if highest := 65535 - (o.Nodes - 1); o.MQTTPort < 0 || o.MQTTPort > highest {
		return fmt.Errorf("--mqtt=%d: must be between 1 and %d", o.MQTTPort, highest)
	}
	if highest := 65535 - (o.Nodes - 1); o.StreamPort < 0 || o.StreamPort > highest {
		return fmt.Errorf("--streams=%d: must be between 1 and %d", o.StreamPort, highest)
	}
	return nil
}

// planNodes configures a node for each element of assigned. tls is nil without TLS.
func planNodes(o Options, assigned []ports, tls *TLS) []Node {
	plan := make([]Node, len(assigned))
	var join []string
	ipv6 := probeTCP(loopback6(0)) == nil
	for i, port := range assigned {
		name := fmt.Sprintf("node%d", i+1)
		plan[i] = Node{
			Name:    name,
			DataDir: filepath.Join(o.DataDir, name),
			AMQP:    loopback(port.amqp),
			http:    loopback(port.http),
			cluster: loopback(port.cluster),
		}
		if port.metrics != 0 {
			plan[i].Metrics = loopback(port.metrics)
		}
		if tls != nil {
			plan[i].AMQPS, plan[i].HTTPS = loopback(port.amqps), loopback(port.https)
		}
		if o.STOMPPort != 0 {
			plan[i].STOMP, plan[i].WebSTOMP = loopback(port.stomp), loopback(port.webSTOMP)
		}
		if o.MQTTPort != 0 {
			plan[i].MQTT, plan[i].WebMQTT = loopback(port.mqtt), loopback(port.webMQTT)
			if ipv6 {
				plan[i].mqtt6 = loopback6(port.mqtt)
			}
		}
		if o.StreamPort != 0 {
			plan[i].Stream = loopback(port.stream)
		}
		if ipv6 {
			plan[i].amqp6 = loopback6(port.amqp)
		}
		join = append(join, plan[i].cluster)
	}
	for i := range plan {
		p := &plan[i]
		p.args = []string{
			"server", "--name", p.Name, "--data-dir", p.DataDir,
			"--amqp-listen", strings.TrimSuffix(p.AMQP+","+p.amqp6, ","), "--http-listen", p.http, "--metrics-listen", cmp.Or(p.Metrics, "none"),
			"--cluster-listen", p.cluster, "--cluster-advertise", p.cluster,
			"--log-level", o.LogLevel,
		}
		if o.Small {
			p.defaults = smallSettings
		} else {
			p.args = append(p.args, "--disk-ballast", diskBallast)
		}
		if o.Replicas > 0 {
			p.args = append(p.args, "--replicas", strconv.Itoa(o.Replicas))
		}
		if o.Zones > 0 {
			p.args = append(p.args, "--zone", fmt.Sprintf("zone%d", i%o.Zones+1))
		}
		if tls != nil {
			p.args = append(p.args, "--config", tls.config, "--amqps-listen", p.AMQPS, "--https-listen", p.HTTPS)
		}
		if p.STOMP != "" {
			p.args = append(p.args, "--stomp-listen", p.STOMP, "--web-stomp-listen", p.WebSTOMP)
		}
		if p.MQTT != "" {
			p.args = append(p.args, "--mqtt-listen", strings.TrimSuffix(p.MQTT+","+p.mqtt6, ","), "--web-mqtt-listen", p.WebMQTT)
		}
		if p.Stream != "" {
			p.args = append(p.args, "--stream-listen", p.Stream)
		}
		if o.Nodes > 1 { // a single node with join addresses would wait to be admitted
			p.args = append(p.args, "--join", strings.Join(join, ","), "--bootstrap-expect", strconv.Itoa(o.Nodes))
		}
	}
	return plan
}

// checkDataDirs returns an error if another process uses one of the data directories.
func checkDataDirs(plan []Node) error {
	for _, p := range plan {
		if node.InUse(p.DataDir) {
			return fmt.Errorf("data directory %s is in use, probably by another \"warren up\": stop that process or choose a different --data-dir", p.DataDir)
		}
	}
	return nil
}

// checkPorts returns an error if one of the planned ports is in use.
func checkPorts(plan []Node) error {
	for _, p := range plan {
		for _, l := range []struct{ protocol, addr string }{
			{"AMQP", p.AMQP}, {"AMQP", p.amqp6}, {"HTTP", p.http}, {"cluster", p.cluster}, {"AMQP over TLS", p.AMQPS}, {"HTTP over TLS", p.HTTPS},
			{"STOMP", p.STOMP}, {"Web STOMP", p.WebSTOMP}, {"streams", p.Stream}, {"MQTT", p.MQTT}, {"MQTT", p.mqtt6}, {"Web MQTT", p.WebMQTT},
		} {
			if l.addr == "" {
				continue
			}
			if err := probeTCP(l.addr); err != nil {
				return portError(l.protocol, p.Name, l.addr, err)
			}
		}
		if err := probeUDP(p.cluster); err != nil {
			return portError("cluster", p.Name, p.cluster, err)
		}
	}
	return nil
}

func portError(protocol, name, addr string, err error) error {
	_, port, _ := net.SplitHostPort(addr)
	if listener.PortTaken(err) {
		flag := "--base-port"
		if strings.HasSuffix(protocol, "STOMP") {
			flag = "--stomp=PORT"
		} else if protocol == "MQTT" {
			flag = "--mqtt=PORT"
		} else if protocol == "streams" {
			flag = "--streams=PORT"
		}
		return fmt.Errorf("port %s (%s of %s) is in use: stop the process that uses it or choose a different %s", port, protocol, name, flag)
	}
	return fmt.Errorf("port %s (%s of %s): %w", port, protocol, name, err)
}
