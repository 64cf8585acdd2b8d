// Mqtt measures a running MQTT 5.0 broker, such as Warren, RabbitMQ or Mosquitto:
//
//	go run ./test/bench/mqtt [OPTIONS] MODE HOST:PORT...
//
// The modes are:
//
//	rate       QoS 1 messages per second, from publishers on the first node to persistent sessions on the last
//	fanout     the time in which one message reaches all clients
//	idle       the memory that the processes in -pids need for each idle, subscribed client
//	reconnect  the time in which all clients are back after the first process in -pids, the first node, is killed
//
// The last three spread their clients over all nodes. They run them in child processes, because a process has a
// limited number of open files.
package main

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"warren/test/harness/mqtt"
)

const (
	keepAlive     = 3600 // seconds; longer than any run, so clients need not ping
	sessionExpiry = 600  // seconds
	timeout       = time.Minute
)

type benchmark struct {
	mode, name, user, password          string
	addresses                           []string
	pids                                []int
	clients, size, window, backlog, qos int
	persistent, will, all               bool
	duration                            time.Duration
}

func main() {
	b := &benchmark{}
	flag.StringVar(&b.name, "name", "bench"+strconv.FormatInt(time.Now().Unix(), 36), "the prefix of topics and client IDs")
	flag.StringVar(&b.user, "user", "guest", "the user")
	flag.StringVar(&b.password, "password", "guest", "the user's password")
	flag.IntVar(&b.clients, "clients", 0, "subscribers; by default 8 for rate, each with a publisher, 50000 for reconnect, and otherwise 10000")
	flag.IntVar(&b.size, "size", 100, "bytes in a payload")
	flag.IntVar(&b.window, "window", 100, "rate: messages of a publisher that await PUBACK")
	flag.IntVar(&b.backlog, "backlog", 1000, "rate: messages of a publisher that await delivery")
	flag.IntVar(&b.qos, "qos", 1, "fanout, idle, reconnect: the QoS of subscriptions")
	flag.BoolVar(&b.persistent, "persistent", false, "fanout, idle, reconnect: use persistent sessions")
	flag.BoolVar(&b.will, "will", false, "fanout, idle, reconnect: give each client a will")
	flag.BoolVar(&b.all, "all", false, "reconnect: the clients of the other nodes reconnect too")
	flag.DurationVar(&b.duration, "time", 10*time.Second, "rate: the duration of the measurement; idle: the wait before it")
	flag.Func("pids", "idle, reconnect: the nodes' process IDs, separated by commas", b.parsePIDs)
	worker := flag.Int("worker", -1, "internal: run as this child process")
	flag.Parse()
	if err := b.run(flag.Args(), *worker); err != nil {
		fmt.Fprintln(os.Stderr, "mqtt:", err)
		os.Exit(1)
	}
}

func (b *benchmark) parsePIDs(list string) error {
	for word := range strings.SplitSeq(list, ",") {
		pid, err := strconv.Atoi(word)
		if err != nil || pid <= 1 {
			return fmt.Errorf("%q is not a node's process ID", word)
		}
		b.pids = append(b.pids, pid)
	}
	return nil
}

func (b *benchmark) run(args []string, worker int) error {
	modes := map[string]struct {
		measure func() error
		clients int
	}{"rate": {b.measureRate, 8}, "fanout": {b.measureFanout, 10_000}, "idle": {b.measureIdle, 10_000}, "reconnect": {b.measureReconnect, 50_000}}
	if len(args) < 2 || modes[args[0]].measure == nil {
		return errors.New("name rate, fanout, idle or reconnect, and at least one address, such as localhost:1883")
	}
	if b.mode, b.addresses = args[0], args[1:]; b.clients <= 0 {
		b.clients = modes[b.mode].clients
	}
	if worker >= 0 {
		return b.runWorker(worker)
	}
	return modes[b.mode].measure()
}

// client is a connection that has received its CONNACK.
type client struct {
	*mqtt.Conn
	socket  net.Conn
	connAck mqtt.Packet
}

// connect sends a CONNECT with the fields of p. If the session is new and filter is not empty, it subscribes.
func (b *benchmark) connect(socket net.Conn, bufferSize int, p mqtt.Packet, filter mqtt.Filter) (c *client, err error) {
	c = &client{Conn: mqtt.NewConn(socket, mqtt.V5, bufferSize), socket: socket}
	if p.Type, p.User, p.Password, p.KeepAlive = mqtt.Connect, b.user, b.password, keepAlive; !p.Clean {
		p.Properties = mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, sessionExpiry)}
	}
	_ = socket.SetDeadline(time.Now().Add(timeout)) // the calls report a closed socket
	c.connAck, err = c.Call(p)
	if err == nil && filter.Text != "" && !c.connAck.SessionPresent {
		_, err = c.Call(mqtt.Packet{Type: mqtt.Subscribe, ID: 1, Filters: []mqtt.Filter{filter}})
	}
	if err != nil {
		socket.Close()
		return nil, err
	}
	return c, socket.SetDeadline(time.Time{})
}

func (b *benchmark) connectPublisher(id string) (*client, error) {
	socket, err := net.DialTimeout("tcp", b.addresses[0], timeout)
	if err != nil {
		return nil, err
	}
	return b.connect(socket, readBytes, mqtt.Packet{ClientID: b.name + id, Clean: true}, mqtt.Filter{})
}

// endSession disconnects, and lets the broker delete the session.
func (c *client) endSession() {
	_ = c.Send(mqtt.Packet{Type: mqtt.Disconnect, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 0)}}) // otherwise it expires
}
