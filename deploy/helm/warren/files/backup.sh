#!/bin/sh
# Runs warren with the given arguments, through the cluster port of CLUSTER_NODE if it can. That port is encrypted, and
# depends on no setting of the HTTP API. A network policy of your own may leave only the HTTP API.

# through_cluster_port ARGUMENT... logs in only if the backups have a user of their own.
through_cluster_port() {
  [ -n "$OWN_USER" ] || unset WARREN_USER WARREN_PASSWORD
  exec warren "$@" --node "$CLUSTER_NODE"
}

if (through_cluster_port ctl list_vhosts --timeout 20 >/dev/null); then
  through_cluster_port "$@"
fi
echo "The cluster port did not accept the command, so the backup uses the HTTP API."
exec warren "$@"
