// Package conform tests the behavior of an AMQP 0-9-1 broker with RabbitMQ's extensions, one behavior per
// test, and runs third-party test suites written for RabbitMQ. It uses only clients and the harness.
//
// The tests run against the comma-separated addresses in CONFORM_AMQP or, by default, a cluster of three
// Warren nodes. Connections use the nodes in round-robin order, so that publishers and consumers are on
// different nodes. The expectations were verified against RabbitMQ 4.3; see `make rabbitmq NAME=conform`.
package conform

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/test/harness"
)

const (
	// addressEnv holds the AMQP addresses of the broker under test.
	addressEnv = "CONFORM_AMQP"
	// productEnv holds that broker's product name.
	productEnv = "CONFORM_PRODUCT"
	// defaultParallelism is high because the tests mostly wait.
	defaultParallelism = "24"
)

func TestMain(m *testing.M) { os.Exit(harness.MainWith(suite{m}, 3, addressEnv)) }

// suite wraps testing.M to identify the broker first.
type suite struct{ m *testing.M }

// Run implements harness.Runner.
func (s suite) Run() int {
	if longtest.Enabled() && os.Getenv(addressEnv) != "" {
		product, err := productAt(addresses()[0])
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s=%s: %v\n", addressEnv, os.Getenv(addressEnv), err)
			return 1
		}
		os.Setenv(productEnv, product)
	}
	set := false
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == "test.parallel" })
	if !set {
		if err := flag.Set("test.parallel", defaultParallelism); err != nil {
			panic(err) // the testing package no longer defines the flag
		}
	}
	return s.m.Run()
}

// addresses returns the AMQP addresses of the nodes under test.
func addresses() []string {
	all := strings.Split(os.Getenv(addressEnv), ",")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

// productAt returns the product name of the broker at address.
func productAt(address string) (string, error) {
	conn, err := amqp.Dial(address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	product, _ := conn.Properties["product"].(string)
	return cmp.Or(product, "a broker without a name"), nil
}
