package settings

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/bridge/dial"
	"warren/bridge/uri"
	"warren/node/certificate"
)

const (
	linkTLSPrefix       = "amqp_client.ssl_options."
	amqp10LinkTLSPrefix = "amqp10_client.ssl_options."
)

// LinkTLS holds the TLS options of links whose URIs omit them.
type LinkTLS struct {
	certificate.Client
	// Refusal is why the options cannot be honoured, or nil. It stops the links that use TLS instead of the
	// node, which may have none.
	Refusal error
	// ShovelFiles are the files that the URIs of static shovels name.
	ShovelFiles []dial.File
}

// linkClient is the TLS configuration of links for one version of AMQP.
type linkClient struct {
	*LinkTLS
	config *Config
	prefix string // of its keys
	users  string // names the links in messages
}

func (c *Config) amqp091Client() linkClient { return linkClient{&c.LinkTLS, c, linkTLSPrefix, "links"} }

func (c *Config) amqp10Client() linkClient {
	return linkClient{&c.AMQP10LinkTLS, c, amqp10LinkTLSPrefix, "AMQP 1.0 shovels"}
}

// RefuseLinkTLS makes the AMQP 0-9-1 links that use TLS fail with reason, and warns about it.
func (c *Config) RefuseLinkTLS(reason error) { c.amqp091Client().refuse(reason) }

// RefuseAMQP10LinkTLS is RefuseLinkTLS for AMQP 1.0.
func (c *Config) RefuseAMQP10LinkTLS(reason error) { c.amqp10Client().refuse(reason) }

func (t linkClient) refuse(reason error) {
	t.Refusal = cmp.Or(t.Refusal, reason)
	t.config.Advice = append(t.config.Advice, t.users+" cannot use amqps:// because of "+reason.Error())
}

// NameShovelFiles adds the files in the URIs of static shovels to those that links may use.
func (c *Config) NameShovelFiles(uris []string) {
	for _, text := range uris {
		if u, err := uri.Parse(text); err == nil {
			c.LinkTLS.ShovelFiles = append(c.LinkTLS.ShovelFiles, dial.FilesOf(u.Options().TLS)...)
		}
	}
}

// TLSFiles returns the TLS files that the configuration names for listeners, backends and links.
func (c *Config) TLSFiles() []dial.File {
	all := slices.Clone(c.LinkTLS.ShovelFiles)
	add := func(caFile string, pairs ...certificate.Pair) {
		all = append(all, dial.FilesOf(uri.TLS{CAFile: caFile})...)
		for _, p := range pairs {
			all = append(all, dial.FilesOf(uri.TLS{CertFile: p.CertFile, KeyFile: p.KeyFile})...)
		}
	}
	for _, l := range c.tlsListeners() {
		add(l.CAFile, l.Pairs...)
	}
	for _, client := range []*certificate.Client{&c.LinkTLS.Client, &c.AMQP10LinkTLS.Client, &c.HTTPLogins.TLS, &c.LDAPLogins.TLS} {
		add(client.CAFile, client.Pair)
	}
	return all
}

// linkTLSRows returns the options of a TLS client, adapted to links.
func (r *Reader) linkTLSRows(t linkClient) []Row {
	rows := r.tlsClientRows(t.prefix, &t.Client)
	for i := range rows {
		row := &rows[i]
		switch strings.TrimPrefix(row.Key, t.prefix) {
		case "certfile":
			row.Text = "The client certificate of administrators' links. Other links use it only if its key is in `links.files_dir`."
		case "verify":
			row.Value = row.Value.printWhen(t.Anybody)
		case "sni":
			row.Value = row.Value.afterSet(func() { t.AnyName = t.ServerName == "" }).printAs(cmp.Or(t.ServerName, "none")).printWhen(t.AnyName || t.ServerName != "")
			row.Example, row.Text = "mq.example.com", row.Text+" `none` accepts any name."
		case "OPTION":
			row.Value = namedSetter(nil, setOtherLinkTLSOption)
		}
		row.Value = t.refuseOnError(row.Key, row.Value)
	}
	return rows
}

// refuseOnError returns v with a setter whose errors stop the links that use TLS instead of the node.
func (t linkClient) refuseOnError(key string, v value) value {
	set := v.set
	v.set = func(names []string, text string) error {
		err := set(names, text)
		if isAccepted(err) || errors.Is(err, errIgnored) || errors.Is(err, errSkipped) {
			return err
		}
		prefix, _, _ := cutPlaceholder(key)
		t.refuse(fmt.Errorf("%s%s: %w", prefix, strings.Join(names, "."), err))
		return nil
	}
	return v
}

// harmlessLinkTLSOptions change neither whom a link trusts nor how it logs in. Host names are always
// matched as in HTTPS, which allows wildcard certificates.
var harmlessLinkTLSOptions = strings.Fields(`fail_if_no_peer_cert honor_cipher_order honor_ecc_order client_renegotiation
	secure_renegotiate reuse_sessions log_alert log_level dh dhfile hostname_verification bypass_pem_cache`)

// setOtherLinkTLSOption handles an option that has no field.
func setOtherLinkTLSOption(name, value string) error {
	advice := "this option is not supported: correct it, or remove it"
	switch option, _, _ := strings.Cut(name, "."); {
	case slices.Contains(harmlessLinkTLSOptions, name), name == "crl_check" && value == "false":
		return errIgnored
	case name == "crl_check":
		advice = "certificate revocation lists are not checked: put only the server's own CA in cacertfile, and remove this key"
	case option == "cacerts" || option == "cert" || option == "key":
		advice = "set cacertfile, certfile and keyfile to PEM files, and remove this key"
	}
	return errors.New(advice)
}

// checkLinkTLS refuses options that cannot be honoured, and warns about those that weaken verification.
func (r *Reader) checkLinkTLS(t linkClient) {
	for _, err := range []error{r.checkTLSLists(t.lists()), checkNotEncrypted(t.prefix+"password", t.Pair.Password)} {
		if err != nil {
			t.refuse(err)
		}
	}
	const weakened = "%s%s: links accept %s, unless their URI sets %s"
	if t.Anybody {
		r.addAdvice(fmt.Sprintf(weakened, t.prefix, "verify = verify_none", "any server certificate", "verify=verify_peer"))
	} else if t.AnyName {
		r.addAdvice(fmt.Sprintf(weakened, t.prefix, "sni = none", "a certificate for any name", "server_name_indication"))
	}
}

// lists returns the lists as disabled, because an error in them must not stop the node.
func (t linkClient) lists() tlsLists { return tlsLists{t.prefix, false, &t.Versions, t.Ciphers} }
