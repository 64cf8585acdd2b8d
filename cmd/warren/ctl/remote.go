package ctl

import (
	"context"
	"os"

	"warren/cmd/warren/config"
	"warren/cmd/warren/ctl/target"
	"warren/management/client"
)

// nodeNameVariable names the node of a command without --node, as in RabbitMQ.
const nodeNameVariable = "RABBITMQ_NODENAME"

// ResolveForCluster returns a client for the node that n names, for requests that concern the whole cluster.
func ResolveForCluster(ctx context.Context, n client.Nodes) client.Nodes {
	return target.Resolve(ctx, n, target.Options{Secret: environmentSecret})
}

// resolve returns a client for the node that the command line or the environment names.
func (p *parser) resolve(ctx context.Context, n client.Nodes) client.Nodes {
	return target.Resolve(ctx, n, target.Options{DefaultName: os.Getenv(nodeNameVariable), Secret: p.secret})
}

func (p *parser) secret() ([]byte, error) {
	if cookie := p.option("erlang-cookie"); cookie != "" {
		return []byte(cookie), nil
	}
	return environmentSecret()
}

func environmentSecret() ([]byte, error) { return config.SecretFromEnvironment(os.Getenv) }
