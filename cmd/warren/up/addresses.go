package up

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"warren/cmd/warren/local"
	"warren/cmd/warren/up/demo"
)

// addresses is the output of --json. Programs parse it, so fields may only be added.
type addresses struct {
	AMQPURL  string          `json:"amqp_url"`
	AMQPURLs []string        `json:"amqp_urls"`
	DataDir  string          `json:"data_dir"`
	Nodes    []nodeAddresses `json:"nodes"`

	CACertificate     string     `json:"ca_certificate,omitempty"`
	ClientCertificate string     `json:"client_certificate,omitempty"`
	ClientKey         string     `json:"client_key,omitempty"`
	Standby           *addresses `json:"standby,omitempty"`
}

type nodeAddresses struct {
	Name        string `json:"name"`
	PID         int    `json:"pid"`
	DataDir     string `json:"data_dir"`
	AMQPURL     string `json:"amqp_url"`
	HTTPURL     string `json:"http_url"`
	MetricsURL  string `json:"metrics_url,omitempty"`
	AMQPSURL    string `json:"amqps_url,omitempty"`
	HTTPSURL    string `json:"https_url,omitempty"`
	STOMP       string `json:"stomp_address,omitempty"`
	WebSTOMPURL string `json:"web_stomp_url,omitempty"`
	MQTT        string `json:"mqtt_address,omitempty"`
	WebMQTTURL  string `json:"web_mqtt_url,omitempty"`
	StreamURL   string `json:"stream_url,omitempty"`
}

// nodeSetting returns a setting that the nodes take from the environment.
func nodeSetting(name, unset string) string {
	return cmp.Or(os.Getenv("WARREN_"+name), os.Getenv("RABBITMQ_"+name), unset)
}

func defaultLogin() (user, password string) {
	return nodeSetting("DEFAULT_USER", "guest"), nodeSetting("DEFAULT_PASS", "guest")
}

// escapeLogin returns the user part of a URL. It has no comma, which separates the URLs in AMQP_URLS.
func escapeLogin(user, password string) string {
	return strings.ReplaceAll(url.UserPassword(user, password).String(), ",", "%2C") + "@"
}

func addressesOf(c *local.Cluster) (a addresses, err error) {
	if a.DataDir, err = filepath.Abs(c.Dir); err != nil {
		return a, err
	}
	join := func(prefix, address, suffix string) string {
		if address == "" {
			return ""
		}
		return prefix + address + suffix
	}
	// The vhost is always spelled out, because clients disagree on the meaning of an empty one.
	login, vhost := escapeLogin(defaultLogin()), "/"+url.PathEscape(nodeSetting("DEFAULT_VHOST", "/"))
	for _, n := range c.Nodes {
		amqp := join("amqp://"+login, n.AMQP, vhost)
		a.AMQPURLs = append(a.AMQPURLs, amqp)
		a.Nodes = append(a.Nodes, nodeAddresses{
			Name: n.Name, PID: n.Pid(), DataDir: filepath.Join(a.DataDir, n.Name),
			AMQPURL: amqp, HTTPURL: n.URL(), MetricsURL: join("http://", n.Metrics, "/metrics"),
			AMQPSURL: join("amqps://"+login, n.AMQPS, vhost), HTTPSURL: join("https://", n.HTTPS, ""),
			STOMP: n.STOMP, WebSTOMPURL: join("ws://", n.WebSTOMP, "/ws"), StreamURL: join("rabbitmq-stream://"+login, n.Stream, vhost),
			MQTT: n.MQTT, WebMQTTURL: join("ws://", n.WebMQTT, "/ws"),
		})
	}
	a.AMQPURL = a.AMQPURLs[0]
	if c.TLS != nil {
		a.CACertificate, a.ClientCertificate, a.ClientKey = c.TLS.CA, c.TLS.Client.CertFile, c.TLS.Client.KeyFile
	}
	return a, nil
}

func printJSON(out io.Writer, s sites) error {
	a, err := s.addresses()
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(a)
}

func printDemo(out io.Writer, first *local.Process, shop demo.Cluster) {
	login := shop.User
	if shop.Password == "guest" { // any other password is a secret
		login += ` with the password "guest"`
	}
	fmt.Fprintf(out, "\nThe demo shop is running. Open this address, and log in as %s:\n\n  %s/#/?vhost=%s\n\n", login, first.URL(), demo.VHost)
}

func printNodes(out io.Writer, nodes []*local.Process, tlsFiles *local.TLS) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nNODE\tAMQP\tWEB UI\tPID\tDATA")
	for _, n := range nodes {
		fmt.Fprintf(w, "%s\tamqp://%s\t%s\t%d\t%s\n", n.Name, n.AMQP, n.URL(), n.Pid(), n.DataDir)
	}
	if tlsFiles != nil {
		fmt.Fprintln(w, "\nTLS\t\t\t\t")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\tamqps://%s\thttps://%s\t\t\n", n.Name, n.AMQPS, n.HTTPS)
		}
	}
	if nodes[0].Stream != "" {
		fmt.Fprintln(w, "\nNODE\tSTREAM PROTOCOL")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\trabbitmq-stream://%s\n", n.Name, n.Stream)
		}
	}
	if nodes[0].STOMP != "" {
		fmt.Fprintln(w, "\nNODE\tSTOMP\tSTOMP OVER WEBSOCKET")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\t%s\tws://%s/ws\n", n.Name, n.STOMP, n.WebSTOMP)
		}
	}
	if nodes[0].MQTT != "" {
		fmt.Fprintln(w, "\nNODE\tMQTT\tMQTT OVER WEBSOCKET")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\tmqtt://%s\tws://%s/ws\n", n.Name, n.MQTT, n.WebMQTT)
		}
	}
	w.Flush()
	if tlsFiles != nil {
		fmt.Fprintf(out, "\nCA certificate:      %s\nClient certificate:  %s\nClient key:          %s\n"+
			"The client certificate authenticates the user guest (EXTERNAL mechanism).\n",
			tlsFiles.CA, tlsFiles.Client.CertFile, tlsFiles.Client.KeyFile)
	}
}
