package operations

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

func TestNagiosPlugins(t *testing.T) {
	if _, err := exec.LookPath("check_rabbitmq_server"); err != nil {
		t.Skip("needs Debian's nagios-plugins-rabbitmq")
	}
	n := harness.Start(t, 1, "--join", "").Node(1)
	port := n.HTTP()[strings.LastIndex(n.HTTP(), ":")+1:]
	// await runs a plugin until it exits with the wanted state, and prints the wanted text.
	await := func(line string, wantState int, wantText string) {
		t.Helper()
		words := strings.Fields(line)
		var out []byte
		harness.Await(t, line, func() bool {
			plugin := exec.CommandContext(t.Context(), "check_rabbitmq_"+words[0], append(words[1:], "-H", "localhost", "--port", port)...)
			plugin.Env = []string{} // no proxy
			out, _ = plugin.CombinedOutput()
			return plugin.ProcessState.ExitCode() == wantState && strings.Contains(string(out), wantText)
		}, func() string { return string(out) })
	}
	const ok, critical, unknown = 0, 2, 3

	// As with RabbitMQ, check_rabbitmq_server takes a count of 0 sockets for a missing value.
	conn, err := amqp091.Dial(n.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	send(t, n, `PUT queues/%2F/q {"durable":true}`)
	for range 3 {
		send(t, n, `POST exchanges/%2F/amq.default/publish {"routing_key":"q","payload":"m","payload_encoding":"string","properties":{}}`)
	}
	mustCtl(t, n, "set_parameter", "shovel", "s", `{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`)
	for _, plugin := range []string{"aliveness", "connections", "objects", "partition", "server", "server --node node1", "shovels", "watermark"} {
		await(plugin, ok, "OK")
	}
	await("overview", ok, "messages=3")
	await("queue --queue q --critical 2", critical, "messages CRITICAL (3)")
	await("server --node other", unknown, "Not found")
	await("server --password wrong", unknown, "Access refused")
	mustCtl(t, n, "set_disk_free_limit", "1000000GB")
	await("watermark", critical, "disk")
}
