package topology

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"warren/mq"
)

// reservedPrefix begins the names that only the server may give
// (AMQP 0-9-1 §1.6.2.1.3 and §1.7.2.1.2).
const reservedPrefix = "amq."

func isReserved(name string) bool { return strings.HasPrefix(name, reservedPrefix) }

// checkReserved refuses to make something with a reserved name.
func checkReserved(kind, name string) error {
	if !isReserved(name) {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "%s name '%s' contains reserved prefix 'amq.*'", kind, name)
}

// checkQueueName is checkReserved for a queue. One that is restored gets the name back that the
// server gave it.
func checkQueueName(name string, restored bool) error {
	if restored && strings.HasPrefix(name, generatedPrefix+"-") {
		return nil
	}
	return checkReserved("queue", name)
}

// checkNotDefault refuses to do anything to the default exchange but publish.
func checkNotDefault(exchange string) error {
	if exchange != "" {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "operation not permitted on the default exchange")
}

// Clean removes line ends from a name, as RabbitMQ does before it looks at it.
func Clean(name string) string {
	if !strings.ContainsAny(name, "\r\n") {
		return name
	}
	return strings.NewReplacer("\r", "", "\n", "").Replace(name)
}

// namePrefixArg is the argument by which a client chooses how the name begins that
// the server gives its queue (RabbitMQ 4.3). It is not one of the queue's
// arguments, and means nothing for a queue that has a name.
const namePrefixArg = "x-name-prefix"

const (
	generatedPrefix    = "amq.gen"
	maxNamePrefixBytes = 64
)

// generateName makes a name for a queue that a client leaves to the server.
func generateName(args mq.Table) (string, error) {
	prefix, _ := args.String(namePrefixArg)
	switch {
	case len(prefix) > maxNamePrefixBytes:
		return "", mq.Errorf(mq.PreconditionFailed, "invalid arg '%s': %d bytes long, the limit is %d", namePrefixArg, len(prefix), maxNamePrefixBytes)
	case !utf8.ValidString(prefix): // nobody could say the name in a method
		return "", mq.Errorf(mq.PreconditionFailed, "invalid arg '%s': not UTF-8", namePrefixArg)
	}
	if prefix = Clean(prefix); prefix == "" {
		prefix = generatedPrefix
	}
	if prefix != generatedPrefix {
		if err := checkReserved("queue", prefix); err != nil {
			return "", err
		}
	}
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(fmt.Sprintf("no randomness: %v", err)) // crypto/rand never fails since Go 1.24
	}
	return prefix + "-" + base64.RawURLEncoding.EncodeToString(b[:]), nil
}

// withoutNamePrefix are the arguments that a queue is made with.
func withoutNamePrefix(args mq.Table) mq.Table {
	if _, ok := args.Get(namePrefixArg); !ok {
		return args
	}
	return slices.DeleteFunc(slices.Clone(args), func(f mq.Field) bool { return f.Key == namePrefixArg })
}
