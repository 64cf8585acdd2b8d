package settings

import (
	"math"
	"slices"

	"warren/frontend"
)

// AMQP10 has the settings that are specific to AMQP 1.0; see v10.Config.
type AMQP10 struct {
	SessionMax                                uint16
	LinkMax, MaxIncomingWindow, MaxLinkCredit uint32
	PermitAddressV1                           bool
}

func amqp10Rows(a *AMQP10) []Row {
	const windowMax = 1 << 20
	return []Row{
		{Key: "session_max_per_connection", Value: number(&a.SessionMax, clamp(parseNatural, 1, math.MaxUint16)), Effect: ForNewConnections, Default: "64", Example: "8",
			Text: "The maximum number of sessions per connection. Limits on a node's or a user's channels count sessions too."},
		{Key: "link_max_per_session", Value: number(&a.LinkMax, clamp(parseNatural, 1, math.MaxUint32)), Effect: ForNewConnections, Default: "256", Example: "16",
			Text: "The maximum number of links per session."},
		{Key: "max_incoming_window", Value: number(&a.MaxIncomingWindow, clamp(parseNatural, 1, windowMax)), Effect: ForNewConnections, Default: "4096", Example: "400",
			Text: "The number of transfer frames that a session may send ahead."},
		{Key: "max_link_credit", Value: number(&a.MaxLinkCredit, clamp(parseNatural, 1, windowMax)), Effect: ForNewConnections, Default: "2048", Example: "170",
			Text: "The most link credit that a publisher gets."},
		{Key: "deprecated_features.permit.amqp_address_v1", Value: boolean(&a.PermitAddressV1), Effect: ForNewConnections, Default: "false", Example: "true",
			Text: "Accepts the addresses of RabbitMQ 3, such as `/queue/NAME`."},
	}
}

// Anonymous has the settings of logins without credentials.
type Anonymous struct {
	// Enabled has a key that RabbitMQ lacks, so that no file written for RabbitMQ or for an older version of
	// Warren turns anonymous login on.
	Enabled        bool
	User, Password string
}

func anonymousRows(a *Anonymous) []Row {
	return []Row{
		{Key: "anonymous_login", Env: "WARREN_ANONYMOUS_LOGIN", Value: boolean(&a.Enabled), Effect: ForNewConnections, Default: "false", Example: "true",
			Text: "Lets AMQP clients log in without credentials, with the SASL mechanism `ANONYMOUS`. If `auth_mechanisms` is set, it must list that."},
		{Key: "anonymous_login_user", Value: text(&a.User), Effect: ForNewConnections, Default: "guest", Example: "visitor",
			Text: "The user of anonymous clients. `none` refuses them. `loopback_users` applies."},
		{Key: "anonymous_login_pass", Value: text(&a.Password).secret(), Effect: ForNewConnections, Default: "guest", Example: "s3cret",
			Text: "The password of `anonymous_login_user`."},
	}
}

// AnonymousLogin returns the credentials of anonymous clients, or nil if they are refused.
func (c *Config) AnonymousLogin() *frontend.AnonymousLogin {
	a := c.Anonymous
	if !a.Enabled || a.User == "none" || len(c.Mechanisms) > 0 && !slices.Contains(c.Mechanisms, frontend.Anonymous) {
		return nil
	}
	return &frontend.AnonymousLogin{User: a.User, Password: a.Password}
}

// AnonymousWarning returns what an operator should know about the settings of anonymous login, or "".
func (c *Config) AnonymousWarning() string {
	switch a := c.Anonymous; {
	case c.AnonymousLogin() != nil:
		return "anonymous_login is on: clients without credentials log in as the user " + a.User
	case a.User == "none" && !a.Enabled:
	case a.Enabled:
		return "anonymous_login has no effect: anonymous_login_user is none, or auth_mechanisms does not list ANONYMOUS"
	case a.User != "guest" && a.User != "" || slices.Contains(c.Mechanisms, frontend.Anonymous):
		return "the ANONYMOUS mechanism is not offered, so every client needs credentials: set anonymous_login = true to offer it"
	}
	return ""
}

// UsableMechanisms returns the SASL mechanisms with which clients can log in.
func (c *Config) UsableMechanisms() []string {
	return frontend.UsableMechanisms(c.Mechanisms, c.AnonymousLogin() != nil)
}
