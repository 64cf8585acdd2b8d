package config

import (
	"path/filepath"
	"slices"
	"strings"
)

// bitnamiOnlyVariables have a meaning in Bitnami's image, and none in RabbitMQ's image or in applications.
var bitnamiOnlyVariables = strings.Fields(`BITNAMI_DEBUG BITNAMI_APP_NAME RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS RABBITMQ_SECURE_PASSWORD
	RABBITMQ_ERL_COOKIE RABBITMQ_ERL_COOKIE_FILE RABBITMQ_NODE_TYPE RABBITMQ_CLUSTER_NODE_NAME RABBITMQ_FORCE_BOOT RABBITMQ_ULIMIT_NOFILES
	RABBITMQ_NODE_PORT_NUMBER RABBITMQ_NODE_SSL_PORT_NUMBER RABBITMQ_MANAGEMENT_PORT_NUMBER RABBITMQ_MANAGEMENT_BIND_IP
	RABBITMQ_DISK_FREE_ABSOLUTE_LIMIT RABBITMQ_DISK_FREE_RELATIVE_LIMIT RABBITMQ_LOAD_DEFINITIONS RABBITMQ_ENABLE_LDAP`)

// nonBitnamiVariables belong to RabbitMQ's image, to its entry scripts, or to an application that shares its
// variables with the broker. RABBITMQ_PORT is not among them, because Kubernetes sets it for a service.
var nonBitnamiVariables = strings.Fields(`RABBITMQ_DEFAULT_USER RABBITMQ_DEFAULT_PASS RABBITMQ_ERLANG_COOKIE RABBITMQ_PID_FILE
	RABBITMQ_USER RABBITMQ_HOST RABBITMQ_HOSTNAME RABBITMQ_URL RABBITMQ_URI`)

// isBitnamiSetup reports whether the node's variables and volume were written for Bitnami's image.
func (r *configReader) isBitnamiSetup() bool {
	isSet := func(name string) bool { return r.getenv(name) != "" }
	switch {
	case r.hasBitnamiMarks():
		return true
	case slices.ContainsFunc(nonBitnamiVariables, isSet), r.hasDataIn("/var/lib/rabbitmq"):
		return false
	}
	// A user name and its password are the smallest set-up for that image. Ignoring them would leave it open to guest.
	return r.imageVariable("RABBITMQ_USERNAME") != ""
}

// hasBitnamiMarks reports whether the node has a variable or a volume that no other set-up would have.
func (r *configReader) hasBitnamiMarks() bool {
	isSet := func(name string) bool { return r.imageVariable(name) != "" }
	return slices.ContainsFunc(bitnamiOnlyVariables, isSet) || r.hasDataIn("/bitnami") || r.hasDataIn("/opt/bitnami")
}

func (r *configReader) hasDataIn(dir string) bool {
	return strings.HasPrefix(filepath.ToSlash(r.cfg.DataDir)+"/", dir+"/")
}
