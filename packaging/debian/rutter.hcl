# Configuration of the service rutter. It also reads the other .hcl and .json files in this directory.
# `rutter validate /etc/rutter` checks all of them, and `systemctl reload rutter` reloads them.
#
# These settings run a single server on loopback. To create a cluster or to join one, run `rutter init` or
# `rutter join INVITATION`, which add files that override them.

server           = true
bootstrap_expect = 1
data_dir         = "/var/lib/rutter"

# Without ACLs, everyone who can connect to these addresses can read and write everything.
bind_addr   = "127.0.0.1"
client_addr = "127.0.0.1"

# The node's name (default: the host name) and its datacenter.
# node_name  = "n1"
# datacenter = "dc1"

# ports {
#   http = 8500
#   dns  = 8600
# }

# log_level = "info"
