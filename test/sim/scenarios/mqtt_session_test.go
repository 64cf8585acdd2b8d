package scenarios

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/node/settings"
	"warren/test/harness/fault"
)

func withWill(p *wire.Connect) {
	p.Will = &wire.Will{Topic: "state", Payload: []byte("offline"), QoS: 1, Retain: true}
}

func TestWillIsPublishedOnceAfterFault(t *testing.T) {
	for _, kind := range cases(fault.Kill, fault.Restart, fault.Isolate, fault.KillAll, fault.PowerOffAll, fault.RestartAll) {
		t.Run(string(kind), func(t *testing.T) {
			simulateMQTT(t, 3, func(f *mqttFixture) {
				f.resume(2, "observer").subscribe("state", 1).leave()
				f.connect(1, withWill)
				polite := f.connect(1, withWill)
				polite.send(&wire.Disconnect{})
				polite.leave()
				f.Inject(fault.Fault{Kind: kind, Lasts: 15 * time.Second})
				must(0, f.Heal())
				<-time.After(10 * time.Second)
				f.resume(2, "observer").expectOnly("state=offline q1")
				f.connect(3).subscribe("state", 1).expectOnly("state=offline q1 retain")
			})
		})
	}
}

func TestTakeoverFromCutOffNode(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		f.resume(2, "observer").subscribe("state", 1).leave()
		old := f.resume(1, "device", withWill)
		var isolation sync.WaitGroup
		defer isolation.Wait()
		start := time.Now()
		isolation.Go(func() { f.Inject(fault.Fault{Kind: fault.Isolate, Lasts: 40 * time.Second}) })
		<-time.After(time.Second)
		f.resume(3, "device").publish(retained("state", "online", 1))

		asked := time.Now()
		refused := must(f.tryResume(1, "other"))
		checkEqual(t, "CONNACK of the isolated node", refused.connack.Reason, wire.ServerUnavailable)
		if took := time.Since(asked); took > 6*time.Second {
			t.Errorf("the refusal took %v", took)
		}
		receive[*wire.Disconnect](old)
		if took := time.Since(start); took > 25*time.Second {
			t.Errorf("the isolated node kept its client for %v", took)
		}

		isolation.Wait()
		must(0, f.Heal())
		f.resume(2, "observer").expectOnly("state=offline q1", "state=online q1")
		f.connect(1).subscribe("state", 1).expectOnly("state=online q1 retain")
	})
}

func TestPipelinedQoS2PublishesSurviveKill(t *testing.T) {
	for victim := 1; victim <= 3; victim++ {
		t.Run(fmt.Sprint("node ", victim), func(t *testing.T) {
			simulateMQTT(t, 3, func(f *mqttFixture) {
				survivor := victim%3 + 1
				f.resume(survivor, "observer").subscribe("t", 1).leave()
				var publishes, releases []wire.Packet
				var want []string
				for id := uint16(1); id <= 50; id++ {
					p := retained("t", fmt.Sprint(id), 2)
					p.ID, p.Retain = id, id%10 == 5
					publishes, releases = append(publishes, p), append(releases, &wire.Ack{Kind: wire.TypePubrel, ID: id})
					want = append(want, fmt.Sprintf("t=%d q1", id))
				}
				c := f.resume(victim, "publisher")
				c.send(publishes...)
				for range publishes {
					checkEqual(t, "PUBREC", receive[*wire.Ack](c).Reason, wire.Success)
				}
				c.send(releases...)
				receive[*wire.Ack](c)
				f.Kill(victim)

				c = f.resume(survivor, "publisher")
				c.send(releases[1:]...)
				for range releases[1:] {
					checkEqual(t, "response", receive[*wire.Ack](c).Kind, wire.TypePubcomp)
				}
				f.resume(survivor, "observer").expectOnly(want...)
				f.connect(survivor).subscribe("t", 1).expectOnly("t=45 q1 retain")
			})
		})
	}
}

func TestWillWithExpiryKeepsItsRoutingKey(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.mustRequest("PUT", queuePath("deaths"), `{"durable":true}`)
		f.mustRequest("POST", "bindings/%2f/e/amq.topic/q/deaths", `{"routing_key":"spBv1___0.#"}`)
		f.connect(1, func(p *wire.Connect) {
			p.Will = &wire.Will{Topic: "spBv1.0/g/NDEATH/n", QoS: 1, Properties: wire.Properties(nil).WithInt(wire.MessageExpiryInterval, 60)}
		}).leave()
		got := string(f.mustRequest("POST", queuePath("deaths")+"/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`))
		if !strings.Contains(got, `"spBv1___0.g.NDEATH.n"`) {
			t.Errorf("the queue has %s", got)
		}
	}, func(c *settings.Config) { c.MQTT.Sparkplug = true })
}

func TestKeysOfUnreleasedMessagesAreBounded(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		c := f.resume(1, strings.Repeat("c", 60_000))
		store := func(id uint16) wire.Reason {
			c.send(&wire.Publish{Topic: []byte("a"), QoS: 2, ID: id})
			return receive[*wire.Ack](c).Reason
		}
		id := uint16(1)
		for ; store(id) != wire.QuotaExceeded; id++ {
			if id == 100 {
				t.Fatal("each replica keeps 6 MB of keys for 100 empty messages")
			}
		}
		c.ack(wire.TypePubrel, 1)
		receive[*wire.Ack](c)
		checkEqual(t, "PUBREC after a release", store(id), wire.Success)
	})
}

func TestListOfSessionsLimitsTheirFilters(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.connect(1).subscribe("a", 0).subscribe(strings.Repeat("b", 3000), 0)
		r, _ := f.ctl("list_mqtt_sessions")
		checkEqual(t, "filters", fmt.Sprint(r.Rows[0]["subscriptions"]), "[a]")
		checkEqual(t, "warns", r.Warning != "", true)
	})
}
