package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"

	"warren/node"
	"warren/node/certificate"
)

// A list of what is allowed loses the entries that a node does not support, and an empty list stands for
// the default. These checks keep a list that has lost every entry from allowing more than it names.

// emptied reports whether the files have entries of a list, and none of them was kept.
func (r *configReader) emptied(list string, kept int) bool { return r.lists[list] != nil && kept == 0 }

func (r *configReader) checkMechanisms() error {
	if r.emptied("auth_mechanisms", len(r.to.Mechanisms)) {
		return errors.New("auth_mechanisms: none of them is supported: add one of PLAIN, AMQPLAIN, EXTERNAL")
	}
	return nil
}

func (r *configReader) checkAlgorithms() error {
	for _, p := range r.to.OAuth.Providers {
		if usesBackend(r.to, node.AuthOAuth) && r.emptied(oauthPrefix+p.Name+".algorithms", len(p.Algorithms)) {
			return errors.New(oauthPrefix + "algorithms: none of them is supported: have the provider sign with a private key, and name its algorithm, such as RS256")
		}
	}
	return nil
}

// settleTLSLists checks the versions and ciphers of each use of TLS that is turned on.
func (r *configReader) settleTLSLists() error {
	var errs []error
	for _, prefix := range slices.Sorted(maps.Keys(secured)) {
		if s := secured[prefix].of(r.to); s.Listen != "" {
			errs = append(errs, r.settleProtocol(prefix, &s.Versions, s.Ciphers))
		}
	}
	if h := &r.to.HTTPLogins.TLS; usesBackend(r.to, node.AuthHTTP) {
		errs = append(errs, r.settleProtocol("auth_http.ssl_options", &h.Versions, h.Ciphers))
	}
	if l := &r.to.LDAPLogins; usesBackend(r.to, node.AuthLDAP) && (l.UseSSL || l.StartTLS) {
		errs = append(errs, r.settleProtocol("auth_ldap.ssl_options", &l.TLS.Versions, l.TLS.Ciphers))
	}
	return errors.Join(errs...)
}

// settleProtocol checks one pair of lists. crypto/tls cannot leave out a cipher of TLS 1.3, so a list that
// has some of them and not all turns that version off. A list with none of them is about TLS 1.2 alone.
func (r *configReader) settleProtocol(prefix string, versions *[]uint16, ciphers []uint16) error {
	if r.emptied(prefix+".versions", len(*versions)) {
		return fmt.Errorf("%s.versions: each of them %w: add tlsv1.2 or tlsv1.3", prefix, certificate.ErrNotSpoken)
	}
	if r.emptied(prefix+".ciphers", len(ciphers)) {
		return fmt.Errorf("%s.ciphers: each of them %w: add one such as ECDHE-RSA-AES256-GCM-SHA384, or remove the list", prefix, certificate.ErrNotSpoken)
	}
	speaks := func(version uint16) bool { return len(*versions) == 0 || slices.Contains(*versions, version) }
	of13 := []uint16{tls.TLS_AES_128_GCM_SHA256, tls.TLS_AES_256_GCM_SHA384, tls.TLS_CHACHA20_POLY1305_SHA256}
	missing := slices.DeleteFunc(slices.Clone(of13), func(c uint16) bool { return slices.Contains(ciphers, c) })
	if !speaks(tls.VersionTLS13) || len(missing) == 0 || len(missing) == len(of13) {
		return nil
	}
	why := prefix + ".ciphers: the ciphers of TLS 1.3 cannot be chosen, and the list lacks " + tls.CipherSuiteName(missing[0])
	if !speaks(tls.VersionTLS12) || !slices.ContainsFunc(ciphers, func(c uint16) bool { return !slices.Contains(of13, c) }) {
		return errors.New(why + ": add it, or allow tlsv1.2 and a cipher for it")
	}
	*versions = []uint16{tls.VersionTLS12}
	r.to.Advice = append(r.to.Advice, why+", so only TLS 1.2 is spoken")
	return nil
}
