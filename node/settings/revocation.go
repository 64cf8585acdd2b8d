package settings

import (
	"fmt"
	"slices"
	"strings"

	"warren/node/certificate"
)

// malformedSources names the list of the keys below crl_sources that have no meaning.
const malformedSources = "crl_sources.malformed"

// revocationRows returns the options for the revocation lists of a TLS listener.
func (r *Reader) revocationRows(l tlsListener) []Row {
	mode := choice(&l.CRLCheck, "false true peer best_effort", certificate.CRLOff, certificate.CRLChain, certificate.CRLPeer, certificate.CRLBestEffort)
	paths := listValue(r, l.prefix+"crl_sources.path", &l.CRLPaths, func(path string) (string, error) { return path, nil })
	for i := range paths.lines {
		paths.lines[i].Key += ".path"
	}
	kinds := namedSetter(nil, func(name, kind string) error {
		r.putListEntry(l.prefix+"crl_sources", name, kind)
		return nil
	}).withNameFilter(func(name string) bool { return !strings.Contains(name, ".") })
	malformed := namedSetter(nil, func(name, _ string) error {
		r.putListEntry(l.prefix+malformedSources, name, l.prefix+name)
		return nil
	}).withNameFilter(func(name string) bool { return name == "crl_sources" || strings.HasPrefix(name, "crl_sources.") })
	return []Row{
		{Key: "crl_check", Value: mode.printWhen(l.CRLCheck != certificate.CRLOff), Default: "false", Example: "peer",
			Text: "Refuses [revoked client certificates](../security/tls.md#revoke-a-client-certificate): `peer`, `true` or `best_effort`."},
		{Key: "crl_sources.N.path", Value: paths, Example: "/etc/warren/crl",
			Text: "A file with revocation lists in PEM or DER format, or a directory of such files."},
		{Key: "crl_sources.N", Value: kinds}, // RabbitMQ's dir or http
		{Key: "crl_sources.N.timeout", Value: namedSetter(nil, func(_, _ string) error { return errIgnored })},
		{Key: "OPTION", Value: malformed},
	}
}

// checkRevocation rejects a source of revocation lists that would be skipped.
func (r *Reader) checkRevocation(l tlsListener) error {
	for _, key := range r.List(l.prefix + malformedSources) {
		err := fmt.Errorf("%s is not a valid key: name revocation lists in %scrl_sources.1.path", key, l.prefix)
		if l.CRLCheck != certificate.CRLOff {
			return err
		}
		r.addAdvice(err.Error())
	}
	if l.CRLCheck == certificate.CRLOff {
		if len(l.CRLPaths) > 0 {
			r.addAdvice(l.prefix + "crl_sources has no effect without " + l.prefix + "crl_check")
		}
		checksLists := func(other tlsListener) bool { return other.CRLCheck != certificate.CRLOff }
		if l.Verify && slices.ContainsFunc(r.config.tlsListeners(), checksLists) {
			r.addAdvice("a listener accepts revoked certificates: set " + l.prefix + "crl_check too")
		}
		return nil
	}
	hasOtherKind := slices.ContainsFunc(r.List(l.prefix+"crl_sources"), func(kind string) bool { return kind != "dir" })
	if hasOtherKind || len(l.CRLPaths) == 0 {
		return fmt.Errorf("%scrl_check: revocation lists are not downloaded: save the lists of revoked certificates, name them in %[1]scrl_sources.1.path, and remove other sources", l.prefix)
	}
	return nil
}
