//go:build unix

package scale

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// writeDefinitionsFile writes definitions of count durable queues with one binding each, and returns the
// file's path.
func writeDefinitionsFile(t *testing.T, count int) string {
	type object = map[string]any
	file := map[string][]object{}
	for i := range count {
		name := queueName(i)
		file["queues"] = append(file["queues"], object{"vhost": "/", "name": name, "durable": true, "auto_delete": false, "arguments": object{}})
		file["bindings"] = append(file["bindings"], object{
			"vhost": "/", "source": "amq.direct", "destination": name, "destination_type": "queue", "routing_key": name, "arguments": object{},
		})
	}
	path := filepath.Join(t.TempDir(), "definitions.json")
	text, err := json.Marshal(file)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestImportOfManyQueues(t *testing.T) {
	c := startCluster(t)
	m, count := newMeter(t, c), envInt(queuesEnv, defaultQueues)
	path := writeDefinitionsFile(t, count)
	start := time.Now()
	if out, err := c.Node(1).Ctl("import_definitions", path); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	elapsed := time.Since(start)
	m.logf("%d queues with a binding each; memory after the import %s", count, formatMiB(m.memory()))
	m.reportGoal("import", elapsed.Round(100*time.Millisecond).String(), "<= 10s", elapsed <= 10*time.Second)
	restartTime := m.restartAll()
	m.reportGoal("restart to ready", restartTime.Round(10*time.Millisecond).String(), "<= 3s", restartTime <= 3*time.Second)
	if _, err := openChannel(t, c.URLs()[1]).QueueDeclarePassive(queueName(count-1), true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if count > defaultQueues {
		<-time.After(settleTime)
	}
	memory := m.memory()
	m.reportGoal("memory of an idle node", formatMiB(memory), "<= 200 MiB", max(memory[0], memory[1], memory[2]) <= 200<<20)
}
