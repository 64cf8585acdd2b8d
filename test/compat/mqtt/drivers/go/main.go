// Echo runs a Paho library as the echo client that conftest.py describes: paho.golang for MQTT 5.0, and
// paho.mqtt.golang for the older versions.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/eclipse/paho.golang/autopaho"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
)

const backlog = 100 // the libraries do not allow a handler to wait for an acknowledgement

func main() {
	server, version, prefix := must(url.Parse(os.Args[1])), must(strconv.Atoi(os.Args[2])), os.Args[3]
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[4])))
	if version == 5 {
		echo5(server, prefix, config)
	} else {
		echo3(server, uint(version), prefix, config)
	}
}

func echo3(server *url.URL, version uint, prefix string, config *tls.Config) {
	await := func(t paho3.Token) {
		if t.Wait(); t.Error() != nil {
			log.Fatal(t.Error())
		}
	}
	messages := make(chan paho3.Message, backlog)
	client := paho3.NewClient(paho3.NewClientOptions().AddBroker(server.String()).SetProtocolVersion(version).SetTLSConfig(config).
		SetClientID(prefix).SetUsername("guest").SetPassword("guest").SetAutoReconnect(false).SetWill(prefix+"/status", "offline", 1, true))
	await(client.Connect())
	await(client.Subscribe(prefix+"/in/#", 2, func(_ paho3.Client, m paho3.Message) { messages <- m }))
	await(client.Publish(prefix+"/status", 1, true, "online"))
	for m := range messages {
		await(client.Publish(outTopic(m.Topic()), m.Qos(), false, m.Payload()))
	}
}

func echo5(server *url.URL, prefix string, config *tls.Config) {
	ctx, messages := context.Background(), make(chan *paho.Publish, backlog)
	client := must(autopaho.NewConnection(ctx, autopaho.ClientConfig{
		ServerUrls: []*url.URL{server}, TlsCfg: config, KeepAlive: 60, ConnectUsername: "guest", ConnectPassword: []byte("guest"),
		WillMessage:    &paho.WillMessage{Topic: prefix + "/status", Payload: []byte("offline"), QoS: 1, Retain: true},
		OnConnectError: func(err error) { log.Fatal(err) },
		ClientConfig: paho.ClientConfig{ClientID: prefix, OnPublishReceived: []func(paho.PublishReceived) (bool, error){
			func(r paho.PublishReceived) (bool, error) {
				messages <- r.Packet
				return true, nil
			},
		}},
	}))
	if err := client.AwaitConnection(ctx); err != nil {
		log.Fatal(err)
	}
	must(client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: prefix + "/in/#", QoS: 2}}}))
	must(client.Publish(ctx, &paho.Publish{Topic: prefix + "/status", Payload: []byte("online"), QoS: 1, Retain: true}))
	for m := range messages {
		must(client.Publish(ctx, &paho.Publish{Topic: outTopic(m.Topic), Payload: m.Payload, QoS: m.QoS, Properties: m.Properties}))
	}
}

func outTopic(topic string) string { return strings.Replace(topic, "/in/", "/out/", 1) }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
