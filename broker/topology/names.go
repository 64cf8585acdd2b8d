package topology

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"warren/fsm/meta"
	"warren/mq"
)

// reservedPrefix starts the names that only the server may assign (AMQP 0-9-1 §1.6.2.1.3 and §1.7.2.1.2).
const reservedPrefix = "amq."

func isReserved(name string) bool { return strings.HasPrefix(name, reservedPrefix) }

func checkReserved(kind, name string) error {
	if !isReserved(name) {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "%s name '%s' contains reserved prefix 'amq.*'", kind, name)
}

// checkQueueName rejects a reserved queue name. A restored queue may keep its server-generated name.
func checkQueueName(name string, restored bool) error {
	if restored && strings.HasPrefix(name, meta.GeneratedPrefix+"-") {
		return nil
	}
	return checkReserved("queue", name)
}

// checkNotDefault rejects the default exchange, which supports only publishing.
func checkNotDefault(exchange string) error {
	if exchange != "" {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "operation not permitted on the default exchange")
}

// Clean removes CR and LF from a name, as RabbitMQ does.
func Clean(name string) string {
	if !strings.ContainsAny(name, "\r\n") {
		return name
	}
	return strings.NewReplacer("\r", "", "\n", "").Replace(name)
}

// namePrefixArg sets the prefix of a server-generated queue name (RabbitMQ 4.3). It is not stored with the
// queue, and is ignored for a named queue.
const namePrefixArg = "x-name-prefix"

const maxNamePrefixBytes = 64

// dynamicPrefix starts the name of a dynamic node of AMQP 1.0, as in RabbitMQ.
const dynamicPrefix = "amq.dyn"

// generateName returns a name for a server-named queue.
func generateName(op mq.QueueDeclare) (string, error) {
	prefix, _ := op.Args.String(namePrefixArg)
	switch {
	case op.Dynamic:
		return withRandomSuffix(dynamicPrefix), nil
	case len(prefix) > maxNamePrefixBytes:
		return "", mq.Errorf(mq.PreconditionFailed, "invalid arg '%s': %d bytes long, the limit is %d", namePrefixArg, len(prefix), maxNamePrefixBytes)
	case !utf8.ValidString(prefix): // clients could not refer to the queue
		return "", mq.Errorf(mq.PreconditionFailed, "invalid arg '%s': not UTF-8", namePrefixArg)
	}
	prefix = Clean(prefix)
	if prefix == "" {
		prefix = meta.GeneratedPrefix
	}
	if prefix != meta.GeneratedPrefix {
		if err := checkReserved("queue", prefix); err != nil {
			return "", err
		}
	}
	return withRandomSuffix(prefix), nil
}

func withRandomSuffix(prefix string) string {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(fmt.Sprintf("no randomness: %v", err)) // crypto/rand never fails since Go 1.24
	}
	return prefix + "-" + base64.RawURLEncoding.EncodeToString(b[:])
}

func withoutNamePrefix(args mq.Table) mq.Table {
	if _, ok := args.Get(namePrefixArg); !ok {
		return args
	}
	return slices.DeleteFunc(slices.Clone(args), func(f mq.Field) bool { return f.Key == namePrefixArg })
}
