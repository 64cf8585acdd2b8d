//go:build browser

package page

import (
	"errors"
	"net"
	"testing"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/test/harness"
)

func TestListAndDeleteMQTTSessionsAndRetainedMessages(t *testing.T) {
	exe, address := requireChromium(t), harness.FreeAddress(t)
	n := harness.Start(t, 1, "--join", "", "--mqtt-listen", address).Node(1)
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	c := mqtttest.New(nc, wire.V311)
	_, connectErr := c.Connect(&wire.Connect{Version: wire.V311, ClientID: xssName})
	sendErr := c.Send(&wire.Publish{Topic: []byte("a/" + xssName), Payload: []byte(xssName + " payload"), QoS: 1, ID: 1, Retain: true})
	_, ackErr := mqtttest.Expect[*wire.Ack](c)
	if err := errors.Join(connectErr, sendErr, ackErr); err != nil {
		t.Fatal(err)
	}

	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.visit("#/vhosts/%2F")
	b.click("Delete virtual host")
	b.waitForText("retained MQTT messages and MQTT sessions will be deleted too")

	b.visit("#/mqtt?retained=b")
	b.waitUntil(query("#sessions tbody") + " && !" + query("#retained tbody"))
	b.visit("#/mqtt")
	b.waitForText(xssName + " payload")
	b.waitUntil("!document.querySelector('main img')")
	for _, list := range []string{"#retained", "#sessions"} {
		b.clickSelector(list + " tbody button")
		b.withElement(query("form.ask"), "x.requestSubmit()")
		b.waitUntil("!" + query(list+" tbody"))
	}
}

func TestCleanMQTTClientShowsProtocolAndSubscriptions(t *testing.T) {
	exe, address := requireChromium(t), harness.FreeAddress(t)
	n := harness.Start(t, 1, "--join", "", "--mqtt-listen", address).Node(1)
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	c := mqtttest.New(nc, wire.V311)
	_, connectErr := c.Connect(&wire.Connect{Version: wire.V311, ClientID: "panel", CleanStart: true})
	sendErr := c.Send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "home/+/door"}}})
	_, ackErr := mqtttest.Expect[*wire.Suback](c)
	if err := errors.Join(connectErr, sendErr, ackErr); err != nil {
		t.Fatal(err)
	}

	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.visit("#/connections")
	b.waitForText("MQTT 3.1.1")
	b.visit("#/mqtt")
	b.waitForText("home/+/door")
}
