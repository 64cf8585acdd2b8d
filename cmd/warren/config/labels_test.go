package config

import "testing"

func TestLabelKeys(t *testing.T) {
	const labelKeys = "product.name = Acme\nproduct.version = 9.9\ncluster_tags.region = eu\nnode_tags.zone = a"
	runCases(t, map[string]configCase{
		"dotted keys": {files: rabbitMQConf(labelKeys), want: labelKeys},
		"Erlang terms": {
			files: stringMap{"advanced.config": `[{rabbit, [{product_name, "Acme"}, {product_version, "9.9"}]}].`}, want: "product.name = Acme\nproduct.version = 9.9",
		},
		"Bitnami node name": {env: stringMap{"RABBITMQ_NODE_NAME": "rabbit@stats"}, want: "# RABBITMQ_NODE_NAME has no effect"},
	})
}
