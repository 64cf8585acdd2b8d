// Package amplification measures write amplification: the bytes that each node writes per byte of message
// data.
package amplification

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

const (
	countEnv  = "AMPLIFICATION" // number of messages; the test is skipped if unset
	bodyBytes = 1 << 10
	// maxWALAmplification allows for record and batch headers, pages shared by two writes, and occasional
	// snapshots.
	maxWALAmplification = 1.3
	window              = 256 // maximum unconfirmed, and unacknowledged, messages
	queue               = "amplification"
	// stallTimeout is the longest wait for a confirm or delivery.
	stallTimeout = time.Minute
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A message that is acknowledged right away is written about once per node, to the log only.
func TestAmplification(t *testing.T) {
	count, err := strconv.Atoi(os.Getenv(countEnv))
	if err != nil || count < 1 {
		t.Skip("slow benchmark; " + countEnv + " sets the number of messages")
	}
	for _, store := range []string{"wal", "boltdb"} {
		t.Run(store, func(t *testing.T) {
			c := harness.Start(t, 3, "--raft-log-store", store)
			before, start := bytesWritten(t, c), time.Now()
			transferMessages(t, c.URLs(), count)
			elapsed, after := time.Since(start), bytesWritten(t, c)
			t.Logf("%d messages of %d bytes in %v", count, bodyBytes, elapsed.Round(time.Second))
			for i := range after {
				ratio := float64(after[i]-before[i]) / float64(count*bodyBytes)
				t.Logf("%s %s: %d MiB, %.2f bytes written for each byte of a message", store, c.Node(i+1).Name(), (after[i]-before[i])>>20, ratio)
				if store == "wal" && ratio > maxWALAmplification {
					t.Errorf("amplification exceeds %v", maxWALAmplification)
				}
			}
		})
	}
}

// bytesWritten returns the bytes that each node's process has written to disk.
func bytesWritten(t *testing.T, c *harness.Cluster) (bytes []int64) {
	t.Helper()
	for i := range c.URLs() {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", c.Node(i+1).PID()))
		if err != nil {
			t.Skip(err)
		}
		_, rest, _ := strings.Cut(string(b), "\nwrite_bytes: ")
		line, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseInt(line, 10, 64)
		if err != nil {
			t.Fatalf("cannot parse write_bytes in:\n%s", b)
		}
		bytes = append(bytes, n)
	}
	return bytes
}

// transferMessages sends messages through a queue. The publisher uses node 1 and the consumer node 3. The
// queue is declared at node 2, which is likely to lead it.
func transferMessages(t *testing.T, urls []string, count int) {
	t.Helper()
	publisherCh, consumerCh := client.Channel(t, urls[0]), client.Channel(t, urls[2])
	if _, err := client.Channel(t, urls[1]).QueueDeclare(queue, true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := consumerCh.Qos(window, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := consumerCh.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if err := publish(publisherCh, count); err != nil {
			t.Error(err)
		}
	})
	for received := range count {
		select {
		case d, ok := <-deliveries:
			if !ok {
				t.Errorf("the consumer ended after %d messages", received)
				return
			}
			if err := d.Ack(false); err != nil {
				t.Error(err)
				return
			}
		case <-time.After(stallTimeout):
			t.Errorf("no delivery within %v after %d messages", stallTimeout, received)
			return
		}
	}
	harness.Await(t, "all messages are acknowledged", func() bool {
		q, err := client.Channel(t, urls[1]).QueueDeclarePassive(queue, true, false, false, false, nil)
		return err == nil && q.Messages == 0
	}, nil)
}

func publish(ch *amqp091.Channel, count int) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, window))
	body := make([]byte, bodyBytes)
	for sent, confirmed := 0, 0; confirmed < count; {
		if sent < count && sent-confirmed < window {
			err := ch.PublishWithContext(context.Background(), "", queue, true, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body})
			if err != nil {
				return err
			}
			sent++
			continue
		}
		select {
		case c, ok := <-confirms:
			if !ok || !c.Ack {
				return fmt.Errorf("message %d was not confirmed", confirmed)
			}
			confirmed++
		case <-time.After(stallTimeout):
			return fmt.Errorf("no confirm within %v after %d messages", stallTimeout, confirmed)
		}
	}
	return nil
}
