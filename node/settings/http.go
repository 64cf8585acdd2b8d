package settings

import (
	"fmt"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/internal/typed"
	"warren/management/api"
	"warren/node/listener"
)

func (r *Reader) httpRows(c *Config) []Row {
	return slices.Concat(restrictionRows(&c.Restrictions), markLenient(slices.Concat(
		r.sharedHTTPRows(&c.HTTP),
		withPrefix("management.tcp.", portRows(&c.HTTP.Management)),
		withPrefix("management.ssl.", c.managementTLS().enableOnSet(portRows(&c.HTTP.ManagementTLS))),
		withPrefix("prometheus.tcp.", portRows(&c.HTTP.Metrics)),
		withPrefix("prometheus.ssl.", c.metricsTLS().enableOnSet(portRows(&c.HTTP.MetricsTLS))),
	)))
}

func restrictionRows(restrictions *api.Restrictions) []Row {
	header := func(key, name, example string) Row {
		return Row{Key: key, Value: mapEntryValue(&restrictions.Headers, name, headerText), Effect: OnReload, Example: example,
			Text: "The `" + name + "` header of every response of the management port."}
	}
	return []Row{
		{Key: "prometheus.authentication.enabled", Value: boolean(&restrictions.MetricsLogin).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Requires a user with the `monitoring` or `administrator` tag for metrics, on every port. Health checks stay open."},
		{Key: "prometheus.return_per_object_metrics", Value: boolean(&restrictions.PerObjectMetrics).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Makes `/metrics` return the content of `/metrics/per-object`: a series for each queue, connection and channel."},
		{Key: "management.metrics.authentication.enabled", Value: boolean(&restrictions.ManagementMetricsLogin).printIfSet(), Effect: OnReload, Unset: "automatic", Example: "true",
			Text: "Requires a login for metrics on the management port only. By default, only the metrics that name vhosts or their objects need one there, and `false` opens those too. All need one if the metrics port is harder to reach: by `prometheus.tcp.ip`, `prometheus.ssl.ip`, required client certificates or `prometheus.tcp.listener = none`."},
		{Key: "management.disable_basic_auth", Value: boolean(&restrictions.NoPasswords).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Refuses passwords in the HTTP API, the web UI and `warren ctl --user`. Tokens, certificates, `warren ctl` on the node's machine and passwords for metrics still work."},
		{Key: "management.restrictions.operator_policy_changes.disabled", Value: boolean(&restrictions.NoOperatorPolicyChanges).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Allows only `warren ctl` on the node's machine and `load_definitions` to change operator policies."},
		{Key: "management.restrictions.quorum_queue_replica_operations.disabled", Value: boolean(&restrictions.NoReplicaOperations).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Responds with status 405 to the requests under `/api/queues/quorum/` that add or remove replicas."},
		{Key: "management.definitions.require_json_extension", Value: boolean(&restrictions.JSONExtension).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Requires the name of an uploaded definitions file to end in `.json`."},
		{Key: "management.http.hide_allow_header", Value: boolean(&restrictions.HideAllow).printIfSet(), Effect: OnReload, Default: "false", Example: "true",
			Text: "Sends the `Allow` header only in responses with status 405."},
		{Key: "management.login_session_timeout", Value: sessionTimeout(&restrictions.SessionTimeout).printIfSet(), Effect: OnReload, Example: "60",
			Text: "The maximum length of a web UI session in minutes, regardless of activity. Changing the value logs out all sessions."},
		header("management.csp.policy", "Content-Security-Policy", "default-src 'self'"),
		header("management.hsts.policy", "Strict-Transport-Security", "max-age=31536000"),
		header("management.headers.content_type_options", "X-Content-Type-Options", "nosniff"),
		header("management.headers.xss_protection", "X-XSS-Protection", "1; mode=block"),
		header("management.headers.frame_options", "X-Frame-Options", "DENY"),
		header("management.headers.referrer_policy", "Referrer-Policy", "no-referrer"),
	}
}

// sharedHTTPRows returns the options that the HTTP ports share. An invalid value in these rows or in portRows
// causes only a warning, because earlier releases accepted any value for these keys. An invalid origin
// matches no request.
func (r *Reader) sharedHTTPRows(o *listener.HTTPOptions) []Row {
	const origins = "management.cors.allow_origins"
	return []Row{
		{Key: "management.path_prefix", Value: parsedValue(&o.PathPrefix, parsePath).printIfSet(), Example: "/rabbitmq",
			Text: "A path under which the web UI, the HTTP API, `/healthz` and `/readyz` are also served. Unlike in RabbitMQ, they remain available at the root."},
		{Key: "prometheus.path", Value: parsedValue(&o.MetricsPath, parsePath).printIfSet(), Example: "/prometheus",
			Text: "An additional path for `/metrics` on the metrics ports."},
		{Key: "management.cors.allow_origins", Value: noneValue(&o.Origins, "; add an origin with "+origins+".1").afterSet(func() { delete(r.lists, origins) }), Example: "none",
			Text: "The only value is `none`, which clears the list of origins."},
		{Key: "management.cors.allow_origins.N", Value: listValue(r, origins, &o.Origins, parseOrigin), Example: "https://app.example.com",
			Text: "An origin whose web pages may call the HTTP API. `*` allows every origin, so any site that an operator visits can try passwords."},
		{Key: "management.cors.max_age", Value: optionalValue(&o.PreflightSeconds, secondsValue), Unset: "1800 seconds", Example: "3600",
			Text: "How long a browser may cache the response to a preflight request, in seconds."},
		{Key: "management.http.max_body_size", Value: number(&o.BodyBytesMax, orInfinity(typed.Bytes)).printIfSet(), Unset: "10 MB", Example: "20000000",
			Text: "The largest request body of the HTTP API, in bytes."},
		{Key: "management.listener.server.OPTION", Value: namedSetter(nil, acceptLegacyKey).withNameFilter(IsPortOption),
			Text: "The legacy form of the limits and timeouts under `management.tcp`."},
	}
}

// portRows returns the options of one HTTP listener.
func portRows(p *api.HTTPPort) []Row {
	return []Row{
		{Key: "max_connections", Value: countValue(&p.ConnectionsMax).printIfSet(), Unset: "1024 connections", Example: "4096",
			Text: "The maximum number of open connections on the port."},
		{Key: "max_keepalive", Value: countValue(&p.RequestsMax).printIfSet(), Unset: "no limit", Example: "100",
			Text: "The maximum number of requests per connection."},
		{Key: "request_timeout", Value: milliseconds(&p.RequestTimeout, orInfinity(typed.Milliseconds)).printIfSet(), Unset: "5 s for headers, 60 s between requests", Example: "10000",
			Text: "The timeout in milliseconds for the headers of a request, and for the wait between requests."},
		{Key: "idle_timeout", Value: milliseconds(&p.IdleTimeout, orInfinity(typed.Milliseconds)).printIfSet(), Example: "30000",
			Text: "The longest pause within a request body, in milliseconds. A complete request must arrive within 60 seconds, or within this time if it is longer. An API request then times out after 25 seconds."},
		{Key: "inactivity_timeout", Value: milliseconds(&p.InactivityTimeout, orInfinity(typed.Milliseconds)).printIfSet(), Example: "30000",
			Text: "The same as `idle_timeout`. If both are set, the shorter one applies."},
		{Key: "compress", Value: negatedBool(&p.NoCompression).printIfSet(), Default: "true", Example: "false",
			Text: "Uses gzip for the web UI, and for JSON and metrics responses of 1 KiB or more."},
	}
}

// IsPortOption reports whether a name is an option of an HTTP listener.
func IsPortOption(name string) bool {
	return slices.ContainsFunc(portRows(&api.HTTPPort{}), func(row Row) bool { return row.Key == name })
}

// acceptLegacyKey accepts a key under LegacyPrefix without applying it. The configuration loader translates
// such keys later.
func acceptLegacyKey(_, _ string) error { return nil }

// headerText returns a value for an HTTP header, which collapses line breaks and other white space.
func headerText(p *string) value {
	return parsedValue(p, func(v string) (string, error) { return strings.Join(strings.Fields(v), " "), nil }).printIfSet()
}

// sessionTimeout returns a value that is given in minutes.
func sessionTimeout(p *time.Duration) value {
	return parsedValue(p, func(v string) (time.Duration, error) {
		minutes, err := natural(typed.Minutes)(v)
		if err == nil && minutes == 0 {
			err = adjustedError("= 0 is ignored: sessions expire as they do by default")
		}
		return time.Duration(min(minutes, int64(durationMax.Minutes()))) * time.Minute, err
	}).printAs(strconv.Itoa(int(p.Minutes())))
}

func countValue(p *int) value   { return number(p, orInfinity(typed.Count)) }
func secondsValue(p *int) value { return number(p, orInfinity(typed.Seconds)) }

// parsePath normalizes a path to have a leading slash and no trailing slash. The root becomes "".
func parsePath(v string) (string, error) {
	return strings.TrimSuffix(path.Clean("/"+strings.Trim(v, `"`)), "/"), nil
}

// parseOrigin parses * or an origin, and normalizes it to the form that browsers send.
func parseOrigin(v string) (string, error) {
	v = strings.Trim(v, `"`)
	if v == "*" {
		return v, nil
	}
	u, err := url.Parse(strings.ToLower(v))
	if err != nil || u.Scheme == "" || u.Host == "" || u.Path != "" && u.Path != "/" || strings.Contains(u.Host, "*") {
		return "", fmt.Errorf("%q must be * or an origin, such as https://app.example.com", v)
	}
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(u.Host, defaultPort), nil
}
