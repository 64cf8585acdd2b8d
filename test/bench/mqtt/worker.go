package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/test/harness/mqtt"
)

const (
	workerClients   = 12_500
	setupHandshakes = 100 // at once, except in a reconnect
	idleReadBytes   = 256
	retryPauseMax   = time.Second
	retryTimeMax    = 5 * time.Minute

	// A worker reads commands from its standard input, and answers each with a report.
	commandConnect   = "connect"
	commandReconnect = "reconnect" // to all nodes but the first
	commandReceive   = "receive"   // wait for one more message for each client
	commandCheck     = "check"     // fail if a client has lost its connection
)

type report struct{ Retries, Resumed int64 }

// worker holds a range of the clients.
type worker struct {
	*benchmark
	first            int
	connections      []*client
	arrivals         chan struct{}
	failed           chan error // has the first error
	retries, resumed atomic.Int64
}

func (b *benchmark) topic(client int) string {
	if b.mode == "fanout" {
		client = 0
	}
	return fmt.Sprint(b.name, "/", client)
}

func (b *benchmark) runWorker(index int) error {
	count := min(workerClients, b.clients-index*workerClients)
	w := &worker{benchmark: b, first: index * workerClients, connections: make([]*client, count), arrivals: make(chan struct{}, count), failed: make(chan error, 1)}
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		switch commands.Text() {
		case commandConnect:
			w.forEachClient(setupHandshakes, func(i int) error { return w.openWithRetry(i, w.addresses) })
		case commandReconnect:
			w.forEachClient(count, w.reconnect)
		case commandReceive:
			w.awaitArrivals()
		}
		if len(w.failed) > 0 {
			return <-w.failed
		}
		if err := json.NewEncoder(os.Stdout).Encode(report{w.retries.Swap(0), w.resumed.Swap(0)}); err != nil {
			return err
		}
	}
	for _, c := range w.connections {
		if c != nil {
			c.endSession()
		}
	}
	return nil
}

func (w *worker) fail(err error) {
	select {
	case w.failed <- err:
	default:
	}
}

func (w *worker) forEachClient(concurrency int, f func(i int) error) {
	var wg sync.WaitGroup
	for first := range concurrency {
		wg.Go(func() {
			for i := first; i < len(w.connections) && len(w.failed) == 0; i += concurrency {
				if err := f(i); err != nil {
					w.fail(fmt.Errorf("client %d: %w", w.first+i, err))
				}
			}
		})
	}
	wg.Wait()
}

// open connects a client to one of the addresses. On loopback, clients have many source addresses, because each
// has a limited number of ports.
func (w *worker) open(i int, addresses []string) error {
	number := w.first + i
	address, dialer := addresses[number%len(addresses)], net.Dialer{Timeout: timeout}
	if host, _, _ := net.SplitHostPort(address); net.ParseIP(host).To4().IsLoopback() {
		dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+number%251))}
	}
	socket, err := dialer.Dial("tcp", address)
	if err != nil {
		return err
	}
	p := mqtt.Packet{ClientID: fmt.Sprint(w.name, "c", number), Clean: !w.persistent}
	if w.will {
		p.Will = &mqtt.Packet{Topic: fmt.Sprint(w.name, "/status/", number), Payload: []byte("offline"), QoS: 1}
	}
	c, err := w.connect(socket, idleReadBytes, p, mqtt.Filter{Text: w.topic(number), Options: byte(w.qos)})
	if err != nil {
		return err
	}
	if w.connections[i] = c; c.connAck.SessionPresent {
		w.resumed.Add(1)
	}
	if w.mode != "reconnect" {
		go func() { w.fail(fmt.Errorf("client %d: %w", number, w.receive(c))) }()
	}
	return nil
}

func (w *worker) reconnect(i int) error {
	if !w.all && (w.first+i)%len(w.addresses) != 0 {
		return nil
	}
	w.connections[i].socket.Close()
	return w.openWithRetry(i, w.addresses[1:])
}

func (w *worker) openWithRetry(i int, addresses []string) error {
	for start := time.Now(); ; time.Sleep(rand.N(retryPauseMax)) {
		err := w.open(i, addresses)
		if err == nil || time.Since(start) > retryTimeMax {
			return err
		}
		w.retries.Add(1)
	}
}

func (w *worker) receive(c *client) error {
	for {
		p, err := c.ReadSuccess()
		if err != nil {
			return err
		}
		w.arrivals <- struct{}{}
		if response, ok := mqtt.Response(p); ok {
			if err := c.Send(response); err != nil {
				return err
			}
		}
	}
}

func (w *worker) awaitArrivals() {
	deadline := time.After(timeout)
	for arrived := range w.connections {
		select {
		case <-w.arrivals:
		case <-deadline:
			w.fail(fmt.Errorf("the message reached %d of %d clients in %v", arrived, len(w.connections), timeout))
			return
		}
	}
}
