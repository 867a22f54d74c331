# One of two members. The other has another `name`, addresses and directories of its own, and is else the same.
scope: orders
name: orders1

# The only lines that are about rutter: they are what they would be for Consul. PATRONI_CONSUL_TOKEN has the token.
consul:
  url: http://127.0.0.1:8500
  register_service: true       # master.orders.service.consul, replica.orders.service.consul
  service_check_interval: 1s

restapi:
  listen: 127.0.0.1:8008
  connect_address: 127.0.0.1:8008
  authentication:
    username: patroni
    password: change-me

bootstrap:
  dcs:
    ttl: 30                    # how long after its death a leader is replaced
    loop_wait: 10
    retry_timeout: 10          # how long rutter may be away before the leader steps down
    maximum_lag_on_failover: 1048576
    postgresql:
      use_pg_rewind: true
  initdb:
    - encoding: UTF8
    - data-checksums

postgresql:
  listen: 127.0.0.1:5432
  connect_address: 127.0.0.1:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/orders1/data
  pgpass: /var/lib/postgresql/orders1/pgpass
  basebackup:
    checkpoint: fast           # a new replica does not wait for the next checkpoint
  authentication:
    superuser:
      username: postgres
      password: change-me
    replication:
      username: replicator
      password: change-me
  pg_hba:
    - host all all 127.0.0.1/32 scram-sha-256
    - host replication replicator 127.0.0.1/32 scram-sha-256
  parameters:
    unix_socket_directories: /run/postgresql
