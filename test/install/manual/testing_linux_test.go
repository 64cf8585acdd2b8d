package manual

import "os/exec"

// testApplication runs the page on testing. A script takes the place of an application's test suite.
func testApplication(l *lab) {
	l.sh(workstation, `printf '#!/bin/sh\necho "$AMQP_URLS"\n' | install /dev/stdin /usr/local/bin/pytest`)
	l.section("develop/testing.md#test-an-application").run(workstation).wantOutput(`\A(amqp://guest:guest@127.0.0.1:\d+/%2F[,\n]){3}\z`)
	l.section("develop/testing.md#fail-a-node").run(workstation).wantOutput(`^node1\s.*\sup\b`)
	l.section("develop/testing.md#start-a-cluster-from-a-test").run(workstation).wantOutput(`^\{"amqp_url":"amqp://.*"amqp_urls":.*"data_dir":`)
	l.sh(workstation, `[ -z "$(find /tmp -name 'warren-up-*')" ]`)
}

func usePipes(l *lab) {
	const traceparent = `00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01`
	l.install("node1")
	l.section("develop/pipes.md#publish-and-consume-in-a-shell").run("node1").wantOutput(`\Ahello\n1\n2\n3\n\z`)
	l.section("develop/pipes.md#publish-a-file").run("node1").wantOutput(`\A\{"item": "apple"\}\n\z`)
	l.section("develop/pipes.md#watch-an-exchange").run("node1").wantOutput(`^two apples$`)
	l.section("develop/pipes.md#save-messages-and-publish-them-again").run("node1").wantOutput(`"language":"fr".*"body":"bonjour"`)
	l.section("develop/pipes.md#follow-a-trace-through-retries").run("node1").
		wantOutput(`\A("traceparent":"`+traceparent+`"\n){3}`, `^1\s+ready\s.*`+traceparent+`.*"count":1,.*"queue":"jobs.wait".*always fails$`)
}

func useMQTT(l *lab) {
	if _, err := exec.LookPath("mosquitto_sub"); err != nil {
		l.t.Skip("mosquitto_sub is not installed")
	}
	l.section("develop/mqtt.md#try-it").run(workstation).wantOutput(`^home/door open$`)
}
