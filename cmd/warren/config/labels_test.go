package config

import "testing"

func TestLabelKeys(t *testing.T) {
	const all = "product.name = Acme\nproduct.version = 9.9\ncluster_tags.region = eu\nnode_tags.zone = a"
	runCases(t, map[string]sourceCase{
		"dotted": {files: conf(all), want: all},
		"in Erlang terms": {
			files: vars{"advanced.config": `[{rabbit, [{product_name, "Acme"}, {product_version, "9.9"}]}].`}, want: "product.name = Acme\nproduct.version = 9.9",
		},
		"Bitnami's name": {env: vars{"RABBITMQ_NODE_NAME": "rabbit@stats"}, want: "# RABBITMQ_NODE_NAME has no effect"},
	})
}
