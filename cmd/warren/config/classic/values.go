package classic

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"warren/internal/erlang"
)

// convertListener converts Port, {Host, Port} or {Host, Port, Family}.
func convertListener(s *Setting, key string, t *erlang.Term) error {
	if t.Kind == erlang.Number {
		return scalar(s, key, t)
	}
	if t.Kind != erlang.Tuple || len(t.Parts) < 2 || len(t.Parts) > 3 || t.Parts[1].Kind != erlang.Number {
		return errors.New(`a listener must have the form 5672 or {"127.0.0.1", 5672}`)
	}
	host, err := hostOf(&t.Parts[0])
	if host == "auto" {
		host = ""
	}
	s.add(key, net.JoinHostPort(host, t.Parts[1].Text))
	return err
}

// convertLoopbackUsers converts a list of names, or none, which the dotted key also accepts.
func convertLoopbackUsers(s *Setting, key string, t *erlang.Term) error {
	if t.Is("none") {
		t = &erlang.Term{Kind: erlang.List}
	}
	return nameSet(Entry{key, "none"})(s, key, t)
}

// convertSocketOptions converts the options of AMQP sockets.
func convertSocketOptions(s *Setting, key string, t *erlang.Term) error {
	t, err := removeRawOptions(s, key, t)
	if err != nil {
		return err
	}
	return optionList(converterMap{"linger": convertLinger, "binary packet reuseaddr active inet inet6": markUnused})(s, key, t)
}

// tuningOptions lists the Linux socket options, as level/number, that do not restrict access: buffers,
// keepalives, priorities and timeouts. Other options may bind to a device, filter packets or require a
// signature.
const tuningOptions = "0/1 1/2 1/7 1/8 1/9 1/12 1/13 1/15 6/1 6/2 6/3 6/4 6/5 6/6 6/7 6/8 6/9 6/10 6/12 6/13 6/18 6/23 6/25"

// removeRawOptions removes {raw, Level, Option, Value} from a list of socket options.
func removeRawOptions(s *Setting, key string, t *erlang.Term) (*erlang.Term, error) {
	rest := *t
	rest.Parts = nil
	for _, p := range t.Parts {
		if p.Kind != erlang.Tuple || len(p.Parts) != 4 || !p.Parts[0].Is("raw") {
			rest.Parts = append(rest.Parts, p)
			continue
		}
		option := p.Parts[1].Text + "/" + p.Parts[2].Text
		if !matchesName(tuningOptions, option) {
			return nil, fmt.Errorf("the raw option on line %d: %w", p.Line, errUnknownSetting)
		}
		s.Unused = append(s.Unused, key+".raw "+option)
	}
	return &rest, nil
}

func convertLinger(s *Setting, key string, t *erlang.Term) error {
	if !isPair(t) {
		return errors.New("the value must have the form {true, 0}")
	}
	return errors.Join(scalar(s, key+".on", &t.Parts[0]), scalar(s, key+".timeout", &t.Parts[1]))
}

// convertBackend converts Module, {Authn, Authz} or {Authn, [Authz]}.
func convertBackend(s *Setting, key string, t *erlang.Term) error {
	if !isPair(t) {
		return scalar(s, key, t)
	}
	authz := &t.Parts[1]
	if authz.Kind == erlang.List {
		if len(authz.Parts) != 1 {
			return errors.New("only one backend can provide authorization for an authentication backend")
		}
		authz = &authz.Parts[0]
	}
	return errors.Join(scalar(s, key+".authn", &t.Parts[0]), scalar(s, key+".authz", authz))
}

// nameSet returns a converter that adds clearDefault, and then key.name = true for each name in a list.
func nameSet(clearDefault Entry) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		names, err := textsOf(t)
		s.add(clearDefault.Key, clearDefault.Value)
		for _, name := range names {
			s.add(key+"."+name, "true")
		}
		return err
	}
}

func convertPermissions(s *Setting, key string, t *erlang.Term) error {
	patterns, err := textsOf(t)
	if err != nil || len(patterns) != 3 {
		return errors.New("the value must be a list of three patterns: configure, write and read")
	}
	for i, name := range []string{"configure", "write", "read"} {
		s.add(key+"."+name, patterns[i])
	}
	return nil
}

// resourceLimit converts {absolute, Size}, {relative, Fraction}, {mem_relative, Fraction}, or a bare value of
// defaultKind.
func resourceLimit(defaultKind string) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		if isPair(t) {
			return scalar(s, key+"."+strings.TrimPrefix(t.Parts[0].Text, "mem_"), &t.Parts[1])
		}
		return scalar(s, key+"."+defaultKind, t)
	}
}

// convertClusterNodes converts {Nodes, disc} or Nodes.
func convertClusterNodes(s *Setting, key string, t *erlang.Term) error {
	if isPair(t) {
		t = &t.Parts[0]
	}
	nodes, err := textsOf(t)
	for i, node := range nodes {
		s.add(key+"."+strconv.Itoa(i+1), node)
	}
	return err
}

// knownOptions is like optionList, but marks options without a converter as unused. It is for parameters that
// cannot affect access.
func knownOptions(known converterMap) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		return forEachPair(t, func(name string, value *erlang.Term) error {
			if f, ok := known[name]; ok {
				return f(s, key+"."+name, value)
			}
			return markUnused(s, key+"."+name, value)
		})
	}
}

// convertCipher converts a name, {Exchange, Cipher, MAC} with an optional PRF, or the equivalent map.
func convertCipher(s *Setting, key string, t *erlang.Term) error {
	var suite [4]string
	switch {
	case t.Kind == erlang.Tuple && (len(t.Parts) == 3 || len(t.Parts) == 4):
		for i, p := range t.Parts {
			suite[i] = p.Text
		}
	case t.Kind == erlang.Map:
		for _, p := range t.Parts {
			if i, ok := map[string]int{"key_exchange": 0, "cipher": 1, "mac": 2, "prf": 3}[p.Parts[0].Text]; ok {
				suite[i] = p.Parts[1].Text
			}
		}
	default:
		return scalar(s, key, t)
	}
	name, hash := "tls_"+suite[0]+"_with_", suite[2]
	if suite[0] == "any" { // TLS 1.3
		name = "tls_"
	}
	if hash == "aead" || hash == "null" {
		hash = suite[3]
	}
	s.add(key, strings.ToUpper(name+suite[1]+"_"+hash))
	return nil
}

// tlsOptions converts the options of Erlang's ssl module and a listener's additional options.
func tlsOptions(extra converterMap) converter {
	all := converterMap{
		"versions": numberedList(scalar), "ciphers": numberedList(convertCipher), "ip": convertIPAddress,
		"server_name_indication": withKeyName("sni", func(s *Setting, key string, t *erlang.Term) error {
			if t.Is("disable") {
				t = &erlang.Term{Text: "none"}
			}
			return scalar(s, key, t)
		}),
		"verify_fun partial_chain":          rejectWith("Warren cannot run Erlang code; put the trusted CA certificates in cacertfile"),
		"cacerts cert key certs_keys":       rejectWith("set cacertfile, certfile and keyfile to PEM files"),
		"sni_hosts sni_fun":                 rejectWith("all clients of a listener get the same checks; add more certificates with ssl_options.certificates.NAME.certfile"),
		"hibernate_after session_tickets":   markUnused,
		"handshake_timeout":                 markUnused,
		"crl_cache":                         withKeyName("crl_sources", convertCRLCache),
		"cowboy_opts":                       markUnused, // listed separately, so that extra can override it
		"protocol_options":                  markUnused,
		"num_acceptors compress keep_alive": markUnused,
	}
	for name, f := range extra {
		all[name] = f
	}
	return optionList(all)
}

// convertCRLCache converts {Module, {internal, [{dir, Path} | {http, Timeout}]}}. Any other cache is unused, so that
// crl_check fails for lack of a source.
func convertCRLCache(s *Setting, key string, t *erlang.Term) error {
	if len(t.Parts) != 2 || len(t.Parts[1].Parts) != 2 {
		return markUnused(s, key, t)
	}
	for i, source := range t.Parts[1].Parts[1].Parts {
		entry := key + "." + strconv.Itoa(i+1)
		if len(source.Parts) == 2 && source.Parts[0].Is("dir") {
			s.add(entry+".path", source.Parts[1].Text)
		} else {
			s.add(entry, "http")
		}
	}
	return nil
}

// httpListener converts the options of an HTTP listener. TLS options may be inline or in ssl_opts.
func httpListener() converter {
	return tlsOptions(converterMap{"ssl_opts": withKeyName("", tlsOptions(nil)), "cowboy_opts": withKeyName("", serverOptions())})
}

// serverOptions converts the options of RabbitMQ's HTTP server. Options without a dotted key are unused.
func serverOptions() converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		if t.Kind != erlang.List {
			return markUnused(s, key, t)
		}
		return forEachPair(t, func(name string, value *erlang.Term) error {
			if matchesName("compress idle_timeout inactivity_timeout request_timeout max_keepalive", name) {
				return scalar(s, key+"."+name, value)
			}
			return markUnused(s, key+"."+name, value)
		})
	}
}

// convertOptionalListener converts the options of an HTTP listener. An empty list turns the listener off.
func convertOptionalListener(s *Setting, key string, t *erlang.Term) error {
	if t.Kind == erlang.List && len(t.Parts) == 0 {
		s.add(key+".listener", "none")
		return nil
	}
	return httpListener()(s, key, t)
}

// convertTLSVersions converts the default versions of the ssl application.
func convertTLSVersions(s *Setting, _ string, t *erlang.Term) (err error) {
	if t.Kind == erlang.Atom {
		t = &erlang.Term{Kind: erlang.List, Parts: []erlang.Term{*t}}
	}
	if s.TLSVersions, err = textsOf(t); err == nil && len(s.TLSVersions) == 0 {
		err = errors.New("the value must be a non-empty list")
	}
	return err
}

// convertLDAPBind converts as_user, anon or {DN, Password}.
func convertLDAPBind(s *Setting, key string, t *erlang.Term) error {
	if !isPair(t) {
		return scalar(s, key, t)
	}
	return errors.Join(scalar(s, key+".user_dn", &t.Parts[0]), scalar(s, key+".password", &t.Parts[1]))
}

// convertSTOMPUser converts [{login, Name}, {passcode, Password}]. Both are required: if one is missing, RabbitMQ
// has no default login, whereas a missing key would select guest.
func convertSTOMPUser(s *Setting, key string, t *erlang.Term) error {
	err := optionList(converterMap{"login": withKeyName("", scalar), "passcode": func(s *Setting, _ string, t *erlang.Term) error {
		return scalar(s, "stomp.default_pass", t)
	}})(s, key, t)
	if err == nil && len(s.Entries) != 2 {
		return errors.New("the value must have a login and a passcode; to require credentials, name a user that does not exist")
	}
	return err
}

// convertSigningKey converts {pem_file, Path}.
func convertSigningKey(s *Setting, key string, t *erlang.Term) error {
	if !isPair(t) || !t.Parts[0].Is("pem_file") {
		return errors.New(`save the public key in a PEM file, and refer to it as {pem_file, "PATH"}`)
	}
	return scalar(s, key, &t.Parts[1])
}

// indexedValues is like namedValues, for names that cannot appear in a key. Each entry is numbered, and its
// name is stored in the option nameKey.
func indexedValues(nameKey string, f converter) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		n := 0
		return forEachPair(t, func(name string, value *erlang.Term) error {
			n++
			key := key + "." + strconv.Itoa(n)
			s.add(key+"."+nameKey, name)
			return f(s, key, value)
		})
	}
}

func convertAliasScopes(s *Setting, key string, t *erlang.Term) error {
	return joinedList(" ")(s, key+".scope", t)
}

// logOutputs converts the levels of log outputs and categories.
func logOutputs() converter {
	level := knownOptions(converterMap{"level": scalar})
	return knownOptions(converterMap{
		"console": level, "file": level,
		"categories": withKeyName("", knownOptions(converterMap{"default": level, "connection": level, "channel": level, "queue": level})),
	})
}
