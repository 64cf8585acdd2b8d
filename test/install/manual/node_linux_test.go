package manual

import amqp "github.com/rabbitmq/amqp091-go"

func useCtl(l *lab) {
	const ordersRow = `^orders\s+20\b`
	l.install("node1")
	l.publish("node1", guestURL, "orders")
	l.section(createUsersSection).run("node1")
	l.section("operate/ctl.md#connecting").run("node1").wantOutput(ordersRow).run(workstation).wantOutput(ordersRow)
	l.section("operate/ctl.md#output-for-scripts").run("node1").wantOutput(`"name": ?"orders"`)
	l.sh("node1", "warren ctl import_definitions --dry-run definitions.json; grep orders definitions.json")
	l.section("operate/ctl.md#scripts-written-for-rabbitmq").run("node1").wantOutput("warren@node1")

	l.wantError("a login as guest", l.login("node1", guestURL))
	l.section("operate/full-disk.md#what-to-do").run("node1").wantOutput(`^orders\s+\w+\s+20\s+[1-9]\d*\s+0\t$`)
	l.sh("node1", "warren ctl purge_queue orders")
	l.section("operate/troubleshooting.md#troubleshooting").run("node1").wantOutput("Searched from").run("node1").wantOutput("warren@node1")
	l.section("operate/troubleshooting.md#clients-are-refused").run("node1").wantOutput("guest")
	l.section("operate/troubleshooting.md#messages-are-missing-or-duplicated").run("node1").wantOutput(`purge.*20`)
	l.must(l.withChannel("node1", "amqp://app:change-me@127.0.0.1/", amqp.Config{}, func(*amqp.Channel) error {
		l.section("operate/troubleshooting.md#throughput-is-low").run("node1").wantOutput(`warren@node1\s+running`, `^orders\s`)
		return nil
	}))

	l.wantError("a binding to a missing exchange", l.withChannel("node1", "amqp://app:change-me@127.0.0.1/", amqp.Config{}, func(ch *amqp.Channel) error {
		return ch.QueueBind("orders", "", "orders-typo", false, nil)
	}))
	l.awaitScript("node1", "warren ctl timeline --kind client_error | grep orders-typo")
	l.section("operate/history.md#why-does-my-application-fail").run("node1").wantOutput("no exchange 'orders-typo'")
}

// releaseStuckConsumer finds a consumer that acknowledges nothing, and returns its messages to the queue.
func releaseStuckConsumer(l *lab) {
	l.install("node1")
	l.publish("node1", guestURL, "orders")
	steps := l.section("operate/troubleshooting.md#a-consumer-is-stuck")
	l.must(l.withChannel("node1", guestURL, amqp.Config{}, func(ch *amqp.Channel) error {
		l.must(ch.Qos(5, 0, false))
		_, err := ch.Consume("orders", "", false, false, false, false, nil)
		l.must(err)
		l.awaitScript("node1", "warren ctl list_channels messages_unacknowledged | grep -x 5")
		steps.run("node1").wantOutput(`\sguest\s+5\s+5$`)
		l.sh("node1", `warren ctl close_connection "$(warren ctl list_channels connection | tail -n 1)" 'stuck consumer'`)
		l.awaitScript("node1", "warren ctl list_queues messages_ready | grep -x 20")
		return nil
	}))
	steps.run("node1")
	l.sh("node1", "warren ctl list_queues name policy | grep 'orders.*timeout'")
}

func traceExpiredMessage(l *lab) {
	const expiry = "expired in queue orders"
	l.install("node1")
	l.must(l.withChannel("node1", guestURL, amqp.Config{}, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
		l.must(err)
		return ch.Publish("", "orders", false, false, amqp.Publishing{MessageId: "ORDER-4711", Expiration: "1"})
	}))
	l.awaitScript("node1", "warren ctl timeline | grep expired")
	l.section("operate/history.md#what-happened-last-night").run("node1").wantOutput(expiry)
	l.section("operate/doctor.md#accept-a-finding").run("node1").wantOutput(`no_consumer\s+/\s+archive`, "forever")
	l.section("operate/history.md#where-did-my-message-go").run("node1").wantOutput(expiry, "message_id=ORDER-4711")
}

func undoMistakes(l *lab) {
	const page = "operate/undo.md#"
	l.install("node1")
	l.awaitScript("node1", "warren ctl list_trash | grep 'for 24h'")
	l.publish("node1", guestURL, "orders")
	l.section(page+"undo-a-purge-or-a-deletion").run("node1").wantOutput(`purge\s+/\s+orders\s.*\s20\s`).
		run("node1").wantOutput("Would bring back 20", "Brought back 20")
	l.wantMessages("node1", guestURL, "orders")

	replay := l.section(page + "replay-acknowledged-messages").run("node1")
	l.sh("node1", "warren consume orders --count 20")
	l.awaitScript("node1", "warren ctl replay orders --since 1h --dry-run | grep '20 messages'")
	replay.run("node1").wantOutput("Would replay 20", "Replayed 20")
	l.wantMessages("node1", guestURL, "orders")

	l.section(page + "erase-for-good").run("node1").wantOutput("Erased 0 entries")
	l.sh("node1", "warren ctl list_trash | grep 'is off'; ! warren ctl replay orders --since 1h")
}

// changeQueue checks after each step which versions of a program can declare its queue.
func changeQueue(l *lab) {
	const page = "operate/change-queue.md#"
	declareAs := func(args amqp.Table) error {
		return l.withChannel("node1", guestURL, amqp.Config{}, func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare("orders", true, false, false, false, args)
			return err
		})
	}
	newArgs := amqp.Table{"x-message-ttl": 3600000, "x-max-length": 100000}

	l.install("node1")
	l.awaitScript("node1", "warren ctl list_trash | grep 'for 24h'")
	l.publish("node1", guestURL, "orders")
	l.wantError("the new declaration", declareAs(newArgs))

	steps := l.section(page+"change-the-arguments").run("node1").wantOutput(`x-message-ttl: \(not set\) -> 3600000`, "Would remove 0 messages")
	l.wantError("the new declaration after the dry run", declareAs(newArgs))

	steps.run("node1").wantOutput("change_queue --finish orders")
	l.must(declareAs(newArgs))
	l.must(declareAs(nil))

	steps.run("node1").wantOutput(`^orders\s+true\s+\d{4}-`).run("node1").wantOutput("Last used at")
	l.must(declareAs(newArgs))
	l.wantError("the old declaration", declareAs(nil))
	l.wantMessages("node1", guestURL, "orders")

	l.sh("node1", "warren ctl export_definitions - | sed s/100000/200000/ >definitions.json")
	l.section(page+"change-many-queues").run("node1").wantOutput(`^Update: queue 'orders'.*100000 -> 200000`, `^Updated: queue 'orders'`).
		run("node1").wantOutput("Would finish 1 queue", "Finished 1 queue")
}

func operateStreams(l *lab) {
	l.install("node1")
	l.must(l.withChannel("node1", guestURL, amqp.Config{}, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("events", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
		return err
	}))
	l.section("operate/streams.md#retention").run("node1")
	l.sh("node1", "warren ctl list_queues name policy | grep 'events.*retention'")
	l.section("operate/streams.md#monitor").run("node1").wantOutput(`writer\s+warren@node1\s+-1\b`)
}

func configure(l *lab) {
	l.install("node1")
	l.section("operate/monitoring.md#health-checks").run("node1")

	l.sh("node1", "echo 'log.console.level = debug' >/etc/warren/conf.d/log.conf")
	l.section("operate/configuration.md#check-a-configuration").run("node1").wantOutput("debug")
	l.section("operate/configuration.md#reload").run("node1")
	l.awaitScript("node1", "warren ctl environment | grep 'level.*debug'")

	l.section("operate/monitoring.md#protect-the-metrics").run("node1")
	l.section("operate/proxies.md#use-the-public-port").run("node1")
	l.section("operate/proxies.md#cors").run("node1")
	l.sh("node1", `systemctl restart warren
		curl -si http://node1:15692/metrics | grep '^HTTP/1.1 401'
		curl -si -u guest:guest http://127.0.0.1:15692/metrics | grep '^HTTP/1.1 200'
		curl -si http://127.0.0.1:15673/ | grep '^HTTP/1.1 200'
		curl -si -u guest:guest -H 'Origin: https://app.example.com' http://127.0.0.1:15672/api/overview |
			grep -i '^Access-Control-Allow-Origin: https://app.example.com'`)
}

// migrate performs the Warren steps of the migration guide, using input files in RabbitMQ's formats.
func migrate(l *lab) {
	l.install("node1")
	l.sh("node1", `printf '%s\n' 'heartbeat = 17' 'queue_index_embed_msgs_below = 4096' >rabbitmq.conf
		echo '{"rabbit_version": "4.1.0", "vhosts": [{"name": "shop"}],
			"permissions": [{"user": "guest", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}],
			"queues": [{"name": "orders", "vhost": "shop", "durable": true, "auto_delete": false, "arguments": {"x-queue-type": "quorum"}}]
		}' >definitions.json`)
	l.section("start/from-rabbitmq.md#1-configuration").run("node1").wantOutput(`heartbeat\s*= 17`, "queue_index_embed_msgs_below")
	l.section("start/from-rabbitmq.md#definitions-only").run("node1")
	l.must(l.withChannel("node1", guestURL+"shop", amqp.Config{}, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclarePassive("orders", true, false, false, false, nil)
		return err
	}))
}

func installService(l *lab) {
	l.addMachine("node1")
	l.sh("node1", "ln -s /run/package/warren warren")
	l.section("start/install.md#as-a-service-without-a-package").run("node1")
	l.wantCluster("node1")
	l.publish("node1", guestURL, "orders")
	l.sh("node1", "warren ctl list_queues | grep orders")
	l.section("start/install.md#move-the-data-directory").run("node1")
	l.sh("node1", "test -e /srv/warren/control.json; warren ctl list_queues | grep orders")
}
