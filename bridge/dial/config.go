package dial

import (
	"cmp"
	"fmt"
	"strings"

	"warren/amqp/client"
	"warren/bridge/uri"
	"warren/internal/textfile"
)

const passwordBytesMax = 64 << 10

// clientConfig returns the login and the limits of a connection to u.
func (d *Dialer) clientConfig(u uri.URI, rules Rules, id Identity) (client.Config, error) {
	o := u.Options()
	config := client.Config{
		VHost:         u.VHost(),
		Name:          id.Name,
		Mechanisms:    o.Mechanisms,
		Heartbeat:     o.Heartbeat,
		FrameMax:      o.FrameMax,
		ChannelMax:    o.ChannelMax,
		Serial:        d.serial.Add(1),
		Memory:        d.Memory,
		KeepsEncoding: id.KeepsEncoding,
	}
	config.User, config.Password = o.Login()
	if u.IsAMQP10() {
		applyAMQP10Options(&config, u, id)
	}
	if u.IsLocal() {
		config.Heartbeat = -1 // the connection cannot fail silently
		return config, nil
	}
	if id.Cluster != "" {
		config.Name += fmt.Sprintf(" of cluster '%s'", id.Cluster)
	}
	var err error
	config.User, config.Password, err = rules.Login(u)
	return config, err
}

// Login returns the user and the password for a remote URI: its own, or the credentials that it names.
func (r Rules) Login(u uri.URI) (user, password string, err error) {
	o := u.Options()
	c, hasCredentials := r.Credentials[o.Credentials]
	if !hasCredentials {
		user, password = o.Login()
		return user, password, nil
	}
	text, err := textfile.Read(c.PasswordFile, passwordBytesMax)
	if err != nil {
		return "", "", fmt.Errorf("reading the password of the credentials %q: %w", o.Credentials, err)
	}
	return c.User, strings.TrimRight(string(text), "\r\n"), nil
}

func applyAMQP10Options(config *client.Config, u uri.URI, id Identity) {
	o := u.Options()
	config.Hostname = u.Hostname()
	config.ContainerID = cmp.Or(o.AMQP10.ContainerID, id.ContainerID)
	config.Heartbeat = cmp.Or(o.AMQP10.IdleTimeout, o.Heartbeat)
	config.FrameMax = cmp.Or(o.AMQP10.FrameMax, o.FrameMax)
	// As in RabbitMQ, a URI without a login does not mean guest, and a login takes precedence over sasl=none.
	logsIn := u.HasLogin() || o.User != "" || u.IsLocal() || o.Mechanisms != nil
	if !logsIn {
		config.Mechanisms, config.SkipSASL = []string{"ANONYMOUS"}, o.AMQP10.SkipSASL
	}
}
