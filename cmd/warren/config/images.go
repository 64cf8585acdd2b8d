package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"warren/internal/typed"
	"warren/node/preload"
	"warren/node/settings"
)

// This file reads the environment variables of Bitnami's container image, some of which RabbitMQ's own image
// also had before 3.9. As in those images, they apply only to keys that the configuration files do not set.

// imageVariable returns the value of a variable of an image. One that a configuration file uses is the file's: the set-up
// may be for another image, in which its name means nothing.
func (r *configReader) imageVariable(name string) string {
	isUsed := r.usedVariables[name] || r.usedVariables[name+"_FILE"]
	if isUsed && !isCommonVariable(name) {
		return ""
	}
	return r.getenv(name)
}

// boolVariable reads a variable that is yes or no. An unset one is false.
func (r *configReader) boolVariable(name string) (bool, error) {
	v := r.imageVariable(name)
	on, err := typed.Bool(cmp.Or(v, "no"))
	if err != nil {
		return false, fmt.Errorf("environment variable %s: %q must be yes or no", name, v)
	}
	return on, nil
}

// hasKeyWithPrefix reports whether a file sets a key with one of the prefixes.
func (r *configReader) hasKeyWithPrefix(prefixes ...string) bool {
	for key := range r.values {
		if slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
			return true
		}
	}
	return false
}

// fileValue returns the value that the files set for key, either directly or as part of a listener's address.
func (r *configReader) fileValue(key string) (value string, ok bool) {
	if value, ok = r.values[key]; ok {
		return value, true
	}
	if listener, isIP := strings.CutSuffix(key, ".ip"); isIP {
		host, _, _ := net.SplitHostPort(r.values[listener+".listen"]) // a port alone has no host
		return host, !isAnyHost(host)
	}
	return "", false
}

// applyImageVariables applies all image variables except those of the default user.
func (r *configReader) applyImageVariables() error {
	var all []entry
	for _, readEntries := range []func() ([]entry, error){r.imageDefinitionsEntries, r.imageListenerEntries, r.imageLDAPEntries} {
		entries, err := readEntries()
		if err != nil {
			return err
		}
		all = append(all, entries...)
	}
	for _, name := range []string{"RABBITMQ_VHOSTS", "RABBITMQ_CLUSTER_NODE_NAME"} {
		if r.imageVariable(name) != "" {
			r.cfg.Ignore(name)
		}
	}
	all = append(all, r.imageNumericEntries()...)
	all = slices.DeleteFunc(all, func(e entry) bool {
		value, ok := r.fileValue(e.key)
		if ok && e.value != "" && value != e.value {
			r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("%s is ignored because a file sets %s", e.origin, e.key))
		}
		return ok || e.value == ""
	})
	return r.applyEntries(all)
}

// imageNumericEntries returns the entries for ports and for memory and disk limits. A variable is ignored if
// a file sets a related key. It is also ignored if its value is invalid, because Kubernetes sets variables
// that end in _PORT to the URL of a service.
func (r *configReader) imageNumericEntries() (all []entry) {
	const memory = "vm_memory_high_watermark."
	isPort := func(v string) bool { n, err := settings.ParseWhole(v, 16); return err == nil && n > 0 }
	isFraction := func(v string) bool { n, err := settings.ParseFloat(v); return err == nil && n <= 1 }
	isNumber := func(v string) bool { _, err := settings.ParseFloat(v); return err == nil }
	isSize := func(v string) bool { n, err := typed.Bytes.Parse(v); return err == nil && n >= 0 && !isFraction(v) }
	applied := map[string]bool{}
	for _, v := range []struct {
		name, key, overridingPrefixes string
		valid                         func(string) bool
	}{
		{"RABBITMQ_NODE_PORT", "listeners.tcp.default", "listeners.tcp", isPort},
		{"RABBITMQ_NODE_PORT_NUMBER", "listeners.tcp.default", "listeners.tcp", isPort},
		{"RABBITMQ_MANAGEMENT_PORT_NUMBER", "management.tcp.port", "management.tcp.port management.tcp.listen management.ssl. management.listener.", isPort},
		{"RABBITMQ_VM_MEMORY_HIGH_WATERMARK", memory + "relative", memory, isFraction},
		{"RABBITMQ_VM_MEMORY_HIGH_WATERMARK", memory + "absolute", memory, isSize},
		{"RABBITMQ_DISK_FREE_ABSOLUTE_LIMIT", "disk_free_limit.absolute", "disk_free_limit.", isSize},
		{"RABBITMQ_DISK_FREE_RELATIVE_LIMIT", "disk_free_limit.relative", "disk_free_limit.", isNumber},
	} {
		value := r.imageVariable(v.name)
		if value == "" || applied[v.name] {
			continue
		}
		// Do not open a plaintext port in addition to a TLS port.
		hasTLSPort := v.key == "management.tcp.port" && r.imageVariable("RABBITMQ_MANAGEMENT_SSL_CERTFILE")+r.imageVariable("RABBITMQ_MANAGEMENT_SSL_CERT_FILE") != ""
		if applied[v.name] = v.valid(value) && !hasTLSPort && !r.hasKeyWithPrefix(strings.Fields(v.overridingPrefixes)...); applied[v.name] {
			all = append(all, entry{v.key, value, v.name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(applied)) {
		if !applied[name] {
			r.cfg.Advice = append(r.cfg.Advice, name+" is ignored: another setting overrides it, or its value is invalid")
		}
	}
	return all
}

func (r *configReader) imageDefinitionsEntries() ([]entry, error) {
	const name = "RABBITMQ_DEFINITIONS_FILE"
	enabled, err := r.boolVariable("RABBITMQ_LOAD_DEFINITIONS")
	switch {
	case err != nil || r.cfg.LoadDefinitions != "":
		return nil, err
	case enabled:
		return []entry{{"load_definitions", cmp.Or(r.imageVariable(name), "/app/load_definition.json"), name}}, nil
	case r.imageVariable(name) != "":
		r.cfg.Advice = append(r.cfg.Advice, name+" has no effect without RABBITMQ_LOAD_DEFINITIONS=yes")
	}
	return nil, nil
}

func (r *configReader) imageListenerEntries() ([]entry, error) {
	amqp, err := r.imageTLSEntries("RABBITMQ_SSL_", "ssl_options.")
	if err != nil {
		return nil, err
	}
	if amqp != nil && !r.hasKeyWithPrefix("listeners.ssl") && r.imageVariable("RABBITMQ_SSL_CERTFILE")+r.imageVariable("RABBITMQ_SSL_CERT_FILE") != "" {
		const name = "RABBITMQ_NODE_SSL_PORT_NUMBER"
		amqp = append(amqp, entry{"listeners.ssl.default", cmp.Or(r.imageVariable(name), "5671"), name})
	}
	http, err := r.imageTLSEntries("RABBITMQ_MANAGEMENT_SSL_", "management.ssl.")
	const ip, port = "RABBITMQ_MANAGEMENT_BIND_IP", "RABBITMQ_MANAGEMENT_SSL_PORT_NUMBER"
	if http != nil || r.cfg.HTTPTLS.Listen != "" {
		http = append(http, entry{"management.ssl.port", r.imageVariable(port), port}, entry{"management.ssl.ip", r.imageVariable(ip), ip})
	}
	if r.cfg.HTTPListen != "" && (http == nil || r.cfg.HTTPListen != listenUnset) {
		http = append(http, entry{"management.tcp.ip", r.imageVariable(ip), ip})
	}
	return append(amqp, http...), err
}

// imageTLSEntries returns the TLS entries of a listener from the variables that begin with variablePrefix. It
// returns none unless a variable or a file gives the listener a certificate, because Bitnami's chart sets the
// other TLS variables even if TLS is off.
func (r *configReader) imageTLSEntries(variablePrefix, keyPrefix string) (all []entry, err error) {
	configured := r.hasKeyWithPrefix(keyPrefix)
	for option := range strings.FieldsSeq("cacertfile certfile keyfile password depth verify fail_if_no_peer_cert") {
		name := variablePrefix + strings.ToUpper(option)
		value := r.imageVariable(name)
		if stem, isFile := strings.CutSuffix(name, "FILE"); isFile {
			value = cmp.Or(value, r.imageVariable(stem+"_FILE"))
			configured = configured || value != ""
		}
		if option == "fail_if_no_peer_cert" && value != "" {
			enabled, err := r.boolVariable(name)
			if err != nil {
				return nil, err
			}
			value = strconv.FormatBool(enabled)
		}
		if value != "" {
			all = append(all, entry{keyPrefix + option, value, name})
		}
	}
	if configured {
		return all, nil
	}
	for _, e := range all {
		if e.value == "verify_peer" || e.value == "true" {
			return nil, fmt.Errorf("environment variable %s requires client certificates, but TLS is not configured: set %sCERTFILE, %[2]sKEYFILE and %[2]sCACERTFILE", e.origin, variablePrefix)
		}
	}
	return nil, nil
}

func (r *configReader) imageLDAPEntries() ([]entry, error) {
	const name = "RABBITMQ_ENABLE_LDAP"
	enabled, err := r.boolVariable(name)
	if !enabled || r.hasKeyWithPrefix("auth_backends.") {
		return nil, err
	}
	secure, err := r.boolVariable("RABBITMQ_LDAP_TLS")
	all := []entry{
		{"auth_backends.1", settings.AuthLDAP, name}, {"auth_backends.2", settings.AuthInternal, name},
		{"auth_ldap.port", r.imageVariable("RABBITMQ_LDAP_SERVERS_PORT"), "RABBITMQ_LDAP_SERVERS_PORT"},
		{"auth_ldap.user_dn_pattern", r.imageVariable("RABBITMQ_LDAP_USER_DN_PATTERN"), "RABBITMQ_LDAP_USER_DN_PATTERN"},
	}
	if secure {
		all = append(all, entry{"auth_ldap.use_ssl", "true", "RABBITMQ_LDAP_TLS"})
	}
	for i, server := range strings.FieldsFunc(r.imageVariable("RABBITMQ_LDAP_SERVERS"), func(c rune) bool { return strings.ContainsRune(",; ", c) }) {
		all = append(all, entry{"auth_ldap.servers." + strconv.Itoa(i+1), server, "RABBITMQ_LDAP_SERVERS"})
	}
	return all, err
}

// applyImageUser reads the default user and vhost from Bitnami's variables. Applications often have variables
// of the same names, so the variables apply only in a set-up for that image. They replace only guest and its
// password, never another user that the configuration names.
func (r *configReader) applyImageUser(defaults *settings.Config) error {
	const remoteAccessVariable = "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS"
	c := r.cfg
	hasUserName := r.values["default_user"]+r.getenv("RABBITMQ_DEFAULT_USER")+r.getenv("WARREN_DEFAULT_USER") != ""
	hasPassword := c.DefaultPass != defaults.DefaultPass
	// A configured user without a password would otherwise get the well-known one.
	needsPassword := c.DefaultUser != defaults.DefaultUser && !hasPassword

	// A file may pass these credentials on, as to stomp.default_pass. They must not leave a well-known password in their place.
	variable := r.imageVariable
	hasCredentials := r.getenv("RABBITMQ_USERNAME") != "" || r.getenv("RABBITMQ_PASSWORD") != ""
	if needsPassword || hasCredentials && r.hasBitnamiMarks() {
		variable = r.getenv
	}

	user, password := variable("RABBITMQ_USERNAME"), variable("RABBITMQ_PASSWORD")
	if user+password != "" && !needsPassword && !r.isBitnamiSetup() {
		c.Advice = append(c.Advice, "RABBITMQ_USERNAME, RABBITMQ_PASSWORD and RABBITMQ_VHOST are ignored because this is no set-up for Bitnami's image: "+
			"the default user is "+c.DefaultUser+"; RABBITMQ_DEFAULT_USER and RABBITMQ_DEFAULT_PASS choose another")
		return nil
	}
	if hasCredentials && user+password == "" && !hasUserName && !hasPassword {
		c.Advice = append(c.Advice, "RABBITMQ_USERNAME and RABBITMQ_PASSWORD do not choose the default user, because the configuration file uses them: "+
			"the default user is "+c.DefaultUser+", with the well-known password; default_user and default_pass choose another")
	}
	if c.DefaultVHost == defaults.DefaultVHost {
		c.DefaultVHost = cmp.Or(variable("RABBITMQ_VHOST"), c.DefaultVHost)
	}
	switch {
	case user != "" && c.DefaultUser != user && c.DefaultUser != defaults.DefaultUser:
		c.Advice = append(c.Advice, "RABBITMQ_USERNAME and RABBITMQ_PASSWORD are ignored because the default user is set to "+c.DefaultUser)
		if allowed, err := r.boolVariable(remoteAccessVariable); allowed || err != nil || r.imageVariable(remoteAccessVariable) == "" {
			return err // the variable may restrict the configured user to loopback, but never lifts a restriction
		}
		return c.SetLoopbackUser(c.DefaultUser, "true")
	case user != "" && user != defaults.DefaultUser && password == "" && !hasPassword && !hasUserName && c.LoadDefinitions == "":
		// Restricting the user with loopback_users would not make a well-known password safe: the password is
		// stored in the cluster, and stays after these variables have changed.
		if allowed, err := r.boolVariable(remoteAccessVariable); !allowed {
			return cmp.Or(err, errors.New("environment variable RABBITMQ_USERNAME: the user needs a password: set default_pass, or RABBITMQ_PASSWORD or RABBITMQ_PASSWORD_FILE if the configuration file does not use that variable"))
		}
		c.DefaultUser, c.DefaultPass = user, "bitnami"
		c.Advice = append(c.Advice, "the default user "+user+" gets the well-known password of Bitnami's image: "+
			"change it with warren ctl change_password, because RABBITMQ_PASSWORD applies only to a new cluster")
	case user != "":
		c.DefaultUser = user
		if r.getenv("RABBITMQ_DEFAULT_PASS")+r.getenv("WARREN_DEFAULT_PASS") == "" || !hasPassword {
			c.DefaultPass = cmp.Or(password, c.DefaultPass)
		}
	case password != "" && password != defaults.DefaultPass && !hasPassword: // the password "guest" is assumed to belong to the user guest
		if c.DefaultPass = password; !hasUserName {
			c.DefaultUser = "user" // Bitnami's default
			c.Advice = append(c.Advice, "RABBITMQ_PASSWORD is set without a user name, so the default user is named \"user\", as in Bitnami's image: "+
				"set RABBITMQ_DEFAULT_USER and RABBITMQ_DEFAULT_PASS to choose another name")
		}
	}
	if enabled, _ := r.boolVariable("RABBITMQ_LOAD_DEFINITIONS"); enabled && password != "" {
		files, err := preload.Read(c.LoadDefinitions) // the node reports any error when it starts
		c.KeepDefaultUser = c.KeepDefaultUser || err == nil && len(files.Names().Defined) == 0
	}
	allowed, err := r.boolVariable(remoteAccessVariable)
	configured := r.values["loopback_users."+c.DefaultUser]+r.values["loopback_users"]+r.getenv("WARREN_LOOPBACK_USERS") != ""
	if err != nil || r.imageVariable(remoteAccessVariable) == "" || allowed && configured {
		return err
	}
	return c.SetLoopbackUser(c.DefaultUser, strconv.FormatBool(!allowed))
}

// warnDefaultPassword warns of a default user other than guest that has RabbitMQ's well-known password. By
// default, loopback_users restricts only guest.
func warnDefaultPassword(c, defaults *settings.Config) {
	if c.DefaultUser != defaults.DefaultUser && c.DefaultPass == defaults.DefaultPass && (c.LoadDefinitions == "" || c.KeepDefaultUser) {
		c.Advice = append(c.Advice, fmt.Sprintf("the default user %s gets the password \"guest\": set default_pass or RABBITMQ_DEFAULT_PASS", c.DefaultUser))
	}
}
