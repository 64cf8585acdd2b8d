package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"

	"warren/test/harness"
	"warren/test/harness/mqtt"
)

const fanoutRounds = 9

// fleet is the set of worker processes that hold the clients.
type fleet []workerProcess

type workerProcess struct {
	cmd      *exec.Cmd
	commands io.WriteCloser
	reports  *json.Decoder
}

// withFleet connects all clients, calls measure, and ends their sessions.
func (b *benchmark) withFleet(measure func(fleet) error) (err error) {
	probe, err := b.connectPublisher("probe") // the workers would retry a wrong address or password
	if err != nil {
		return err
	}
	probe.endSession()
	var f fleet
	defer func() {
		for _, w := range f {
			w.commands.Close()
			err = errors.Join(err, w.cmd.Wait())
		}
	}()
	for i := 0; i*workerClients < b.clients; i++ {
		w, err := startWorker(slices.Concat([]string{"-name", b.name, "-worker", fmt.Sprint(i)}, os.Args[1:]))
		if err != nil {
			return err
		}
		f = append(f, w)
	}
	start := time.Now()
	if _, err := f.call(commandConnect); err != nil {
		return err
	}
	fmt.Printf("%d clients in %d processes connected to %d nodes and subscribed in %.1f s (QoS %d, persistent sessions: %t, wills: %t)\n",
		b.clients, len(f), len(b.addresses), time.Since(start).Seconds(), b.qos, b.persistent, b.will)
	return measure(f)
}

func startWorker(args []string) (w workerProcess, err error) {
	w.cmd = exec.Command(os.Args[0], args...)
	w.cmd.Stderr = os.Stderr
	if w.commands, err = w.cmd.StdinPipe(); err != nil {
		return w, err
	}
	output, err := w.cmd.StdoutPipe()
	if err != nil {
		return w, err
	}
	w.reports = json.NewDecoder(output)
	return w, w.cmd.Start()
}

// call sends a command to all workers, and returns the sum of their reports.
func (f fleet) call(command string) (sum report, err error) {
	for _, w := range f {
		if _, err := fmt.Fprintln(w.commands, command); err != nil {
			return sum, err
		}
	}
	for _, w := range f {
		var r report
		if err := w.reports.Decode(&r); err != nil {
			return sum, fmt.Errorf("a worker has failed: %w", err)
		}
		sum.Retries, sum.Resumed = sum.Retries+r.Retries, sum.Resumed+r.Resumed
	}
	return sum, nil
}

func (b *benchmark) measureFanout() error {
	return b.withFleet(func(f fleet) error {
		publisher, err := b.connectPublisher("p")
		if err != nil {
			return err
		}
		var times []time.Duration
		for range fanoutRounds {
			time.Sleep(time.Second) // for the acknowledgements of the previous round
			start := time.Now()
			if err := publisher.Send(mqtt.Packet{Type: mqtt.Publish, Topic: b.topic(0), QoS: 1, ID: 1, Payload: make([]byte, b.size)}); err != nil {
				return err
			}
			if _, err := f.call(commandReceive); err != nil {
				return err
			}
			times = append(times, time.Since(start).Round(time.Millisecond))
			if _, err := publisher.ReadSuccess(); err != nil {
				return err
			}
		}
		slices.Sort(times)
		fmt.Printf("a message of %d bytes reached all of them in %v (the median of %d; the slowest took %v)\n", b.size, times[len(times)/2], len(times), times[len(times)-1])
		return nil
	})
}

func (b *benchmark) measureIdle() error {
	memory := func() (total int64) {
		for _, pid := range b.pids {
			total += harness.Memory(pid, "RssAnon")
		}
		return total
	}
	before := memory()
	if before == 0 {
		return errors.New("idle needs -pids with the processes of all nodes, which must run on this machine")
	}
	return b.withFleet(func(f fleet) error {
		time.Sleep(b.duration)
		after := memory()
		if _, err := f.call(commandCheck); err != nil {
			return err
		}
		fmt.Printf("the anonymous memory of %d nodes grew from %d to %d MiB in total: %.1f KiB for each client, after %v\n",
			len(b.pids), before>>20, after>>20, float64(after-before)/1024/float64(b.clients), b.duration)
		return nil
	})
}

func (b *benchmark) measureReconnect() error {
	if len(b.pids) == 0 || len(b.addresses) < 2 {
		return errors.New("reconnect needs several addresses, and -pids with the process of the first")
	}
	victim, err := os.FindProcess(b.pids[0])
	if err != nil {
		return err
	}
	return b.withFleet(func(f fleet) error {
		start := time.Now()
		if err := victim.Kill(); err != nil {
			return err
		}
		r, err := f.call(commandReconnect)
		if err == nil {
			fmt.Printf("the first node was killed (the other nodes' clients dropped their connections too: %t)\n"+
				"all were back on %d nodes after %.1f s; %d resumed their sessions, and %d attempts failed\n", b.all, len(b.addresses)-1, time.Since(start).Seconds(), r.Resumed, r.Retries)
		}
		return err
	})
}
