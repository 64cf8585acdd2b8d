package arguments

import (
	"warren/mq"
	"warren/mq/queuearg"
)

// checkMaxHops checks the arguments of an exchange.FederationUpstream.
func checkMaxHops(args mq.Table) error {
	v, ok := args.Get("x-max-hops")
	if !ok {
		return invalidf("Argument x-max-hops missing")
	}
	if _, ok := mq.Int(v); !ok {
		return invalidf("Argument x-max-hops must be of type long")
	}
	return nil
}

// checkFederation checks the keys by which a policy selects upstreams.
func checkFederation(d mq.Table) error {
	selectors := 0
	for _, key := range []string{queuearg.Upstream, queuearg.UpstreamSet, queuearg.UpstreamPattern} {
		if _, ok := d.Get(key); ok {
			selectors++
		}
	}
	if selectors > 1 {
		return invalidPolicy("cannot specify %s, %s or %s together", queuearg.Upstream, queuearg.UpstreamSet, queuearg.UpstreamPattern)
	}
	if pattern, ok := d.String(queuearg.UpstreamPattern); ok {
		if err := validateRegexp(pattern); err != nil {
			return invalidPolicy("%s is not a valid regular expression: %v", queuearg.UpstreamPattern, err)
		}
	}
	return nil
}
