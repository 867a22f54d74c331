# The settings that a reload cannot change.
log_level            = "trace"
enable_script_checks = true
encrypt              = "PLANTEDgossipKeyAAAAAA=="
node_meta { word = "PLANTED_node_meta" }

acl {
  enabled        = true
  default_policy = "allow"
  tokens {
    initial_management = "PLANTED_management"
    agent              = "PLANTED_management"
    agent_recovery     = "PLANTED_recovery"
    dns                = "PLANTED_unknown_dns_token"
  }
  initial_token "metrics" { secret = "PLANTED_initial_token" rules = "operator = \"read\"" }
}

audit {
  enabled = true
  sink "file" { path = "audit/requests.json" }
}

cloud_map {
  access_keys { AKID = "PLANTED_cloud_map_key" }
}

external_checks { allowed_networks = ["127.0.0.0/8"] }

snapshot { path = "password/no-directory" interval = "1m" secret_file = "password" token = "PLANTED_backup_token" }

telemetry {
  statsd_address     = "udp://user:PLANTED_statsd@127.0.0.1"
  circonus_api_token = "PLANTED_circonus"
}

retry_interval = "5s"
retry_join = [
  "exec=sh print.sh PLANTED_join_argument",
  "exec=KEY=PLANTED_join_variable discover",
  "provider=aws region=r endpoint=http://u:PLANTED_join_url@$ADDRESS tag_key=k tag_value=v access_key_id=A secret_access_key=PLANTED_join_key session_token=PLANTED_join_session",
  "provider=azure secret_access_key=PLANTED_join_unsupported",
  "provder=aws secret_access_key=PLANTED_join_typo",
]
