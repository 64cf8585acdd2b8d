package management

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/node"
	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
)

func startWithLog(t *testing.T, cfg settings.Config) (*nodetest.Node, *nodetest.LogBuffer) {
	log := &nodetest.LogBuffer{}
	return nodetest.StartLogging(t, cfg, slog.New(slog.NewTextHandler(log, nil)), func(*node.Parts) {}).AwaitReady(), log
}

func TestLogNamesNodesAndClients(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one, log := startWithLog(t, nodetest.SingleNodeConfig(t, "one"))
		one.Dial("billing")
		nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady().Stop()
		nodetest.PassTime(t, 5*time.Second)
		text := log.Take()
		for _, want := range []string{"peer=two", "client=billing user=guest vhost=/\n"} {
			if !strings.Contains(text, want) {
				t.Errorf("the log lacks %q:\n%s", want, text)
			}
		}
	})
}

func TestLogNamesTheLargestLossAmongMany(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, log := startWithLog(t, nodetest.SingleNodeConfig(t, "one"))
		ch, ttl := n.Channel(), amqp091.Table{"x-message-ttl": 100}
		for i := range 100 {
			nodetest.DeclareFilledQueue(t, ch, fmt.Sprint("cache-", i), ttl, 1, 0)
		}
		nodetest.PassTime(t, 2*time.Second)
		nodetest.DeclareFilledQueue(t, ch, "payments", ttl, 20, 0)
		nodetest.PassTime(t, 80*time.Second)
		text := log.Take()
		lines, total := countLoggedExpiries(text)
		if total != 120 || lines >= 100 || !strings.Contains(text, "messages=20 vhost=/ queue=payments last_queue=payments") {
			t.Errorf("%d lines count %d of 120 messages:\n%s", lines, total, text)
		}
	})
}

// It uses real sockets, for their resets.
func TestLogTellsHealthChecksFromRejectedCertificates(t *testing.T) {
	secured := nodetest.StartTLSNode(t)
	secured.Stop()
	n, log := startWithLog(t, *secured.Config)
	amqp, amqps, https := n.PortAddress(listener.AMQP, 0), n.PortAddress(listener.AMQP, 1), n.PortAddress(listener.HTTP, 1)
	check := func(address string, talk func(net.Conn) error) {
		for _, linger := range []int{-1, 0} {
			c, err := net.Dial("tcp", address)
			nodetest.MustSucceed(t, err)
			nodetest.MustSucceed(t, talk(c))
			nodetest.MustSucceed(t, c.(*net.TCPConn).SetLinger(linger))
			c.Close()
		}
	}
	for _, address := range []string{amqp, amqps, https, n.Address()} {
		check(address, func(net.Conn) error { return nil })
	}
	check(amqp, func(c net.Conn) error {
		_, err := io.WriteString(c, "AMQP\x00\x00\x09\x01")
		return err
	})
	for _, address := range []string{amqps, https} {
		check(address, func(c net.Conn) error {
			return tls.Client(c, &tls.Config{RootCAs: secured.Roots, ServerName: "127.0.0.1"}).Handshake()
		})
		_, err := tls.Dial("tcp", address, &tls.Config{RootCAs: x509.NewCertPool()})
		if err == nil {
			t.Fatal("the client accepted an unknown authority")
		}
	}
	var text string
	nodetest.Await(t, "a line for each rejection", func() bool {
		text += log.Take()
		return strings.Count(text, "the client rejected this node's certificate") == 2
	})
	n.Stop()
	text += log.Take()
	if strings.Count(text, "peer=") != 2 {
		t.Errorf("a health check was logged:\n%s", text)
	}
}

func TestLogOfLossesDoesNotGrowWithTheQueues(t *testing.T) {
	longtest.Require(t, "declares over a thousand queues")
	nodetest.RunSimulated(t, func(t *testing.T) {
		const queues = 1100 // exclusive ones, which share a group
		n, log := startWithLog(t, nodetest.SingleNodeConfig(t, "one"))
		ch := n.Channel()
		for i := range queues {
			_, err := ch.QueueDeclare(fmt.Sprint("q", i), false, false, true, false, amqp091.Table{"x-message-ttl": 100})
			nodetest.MustSucceed(t, err)
			nodetest.MustSucceed(t, ch.QueueBind(fmt.Sprint("q", i), "", "amq.fanout", false, nil))
		}
		for range 3 {
			nodetest.MustSucceed(t, ch.Publish("amq.fanout", "", false, false, amqp091.Publishing{}))
			nodetest.PassTime(t, 2*time.Second)
		}
		nodetest.PassTime(t, 80*time.Second)
		lines, total := countLoggedExpiries(log.Take())
		if total != 3*queues || lines > 21 {
			t.Errorf("%d lines count %d of %d messages", lines, total, 3*queues)
		}
	})
}

func countLoggedExpiries(text string) (lines, messages int) {
	matches := regexp.MustCompile(`reason=expired messages=(\d+)`).FindAllStringSubmatch(text, -1)
	for _, match := range matches {
		count, _ := strconv.Atoi(match[1])
		messages += count
	}
	return len(matches), messages
}
